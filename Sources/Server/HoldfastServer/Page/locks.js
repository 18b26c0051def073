// SPDX-License-Identifier: Apache-2.0
// The locks: groups, lists, and one lock.

// A detached lock and a client of the HTTP API have no pid. If a client has a token, its program is `CLIENT/AGENT`.
function ownerOf(row) {
  if (row.program == null) return row.note ?? 'another library';
  const [client, agent] = row.program.split('/');
  const name = row.pid ? `${row.program}[${row.pid}]@${row.host}` : client;
  const way = !row.pid && [agent, row.detached ? 'detached' : 'over HTTP', row.host && `from ${row.host}`].filter(Boolean).join(' ');
  const others = row.waiters_in_process && `${count(row.waiters_in_process)} wait in this process`;
  return [name, element('small', [row.label, way, others].filter(Boolean).join(' · '))];
}
const timeColumn = (title, name) => [title, row => duration(row[name]), 'number'];
const countColumn = (title, name) => [title, row => count(row[name]), 'number'];
const ownerColumns = title => [[title, ownerOf, 'wide'], ['Mode', row => row.mode]];
const heldColumns = [...ownerColumns('Holder'), timeColumn('Held for', 'held_for_s'), timeColumn('Lease left', 'lease_left_s'),
  countColumn('Waiters', 'waiters'), ['Token', row => quiet(row.fencing_token), 'number wide']];
const lockColumns = {
  holders: heldColumns,
  waiters: [...ownerColumns('Waiter'), countColumn('Position', 'place'), timeColumn('Waiting for', 'waiting_for_s')],
  blockers: [countColumn('Blocked', 'blocked'), timeColumn('Longest wait', 'longest_wait_s'), ...heldColumns],
};
const lockRow = row => ({ className: row.deadlocked ? 'bad' : '', kind: row.resource, key: row.reference });
function lockName(row) {
  const name = button(clamped(row.resource), event => openDrawer('lock', { lock: row.resource }, event), { className: 'name' });
  name.dataset.lock = row.resource;
  return [name, row.deadlocked && badge('deadlock', 'bad')];
}

// Without a successful read, no locks does not mean that all are free.
const lockFigures = () => state.read_at && [
  figure('Holders', covered(count(state.holders), state.coverage), `of ${counted(state.locks, 'lock')}${remark(state.coverage)}`),
  figure('Waiters', covered(count(state.waiters), state.coverage), counted(state.deadlocks.length, 'deadlock'), state.deadlocks.length ? 'bad' : ''),
  figure('Longest wait', duration(state.oldest_wait_s), 'of those who wait now'),
  figure('Acquired per second', count(state.acquired_per_s), 'as far as reads see it')];

const deadlockCard = () => state.graph && card('Deadlock', [
  box('body', waitGraph(state.graph, document.querySelector('main').clientWidth - 120)),
  element('ul', state.deadlocks.slice(0, 10).map(text => element('li', text)), { className: 'items' })],
link('Show the blockers', { view: 'locks', list: 'blockers' }));

function groupList() {
  const prefix = query.get('prefix') ?? '';
  const to = (content, prefix) => link(content, { ...Object.fromEntries(query), prefix, lock: '' });
  const groups = shownQuery !== askedQuery ? [] : state.groups.toSorted((a, b) => a.prefix < b.prefix ? -1 : 1).map(group => {
    const waiting = group.waiters > 0 && badge(`${count(group.waiters)} waiting`, 'warn');
    return Object.assign(to([element('span', group.prefix.slice(prefix.length)), waiting, badge(covered(count(group.locks), state.rows_coverage))], group.prefix),
      { title: `${group.prefix}: ${counted(group.locks, 'lock')}`, kind: group.prefix });
  });
  const parent = prefix.replace(/[^/:]*[/:]?$/, '');
  return [element('header', element('h2', prefix || 'Groups')),
    element('nav', [prefix && to(element('span', `← ${parent || 'All locks'}`), parent), groups], { ariaLabel: 'Prefixes' }),
    note(state.groups_left_out ? `${counted(state.groups_left_out, 'smaller group')} left out; the filter finds their locks.`
      : !groups.length && !prefix && 'Names are grouped at / and :')];
}

// A lock can pass to the next waiter during a pause, or while the reason is typed. `leader` asks the store, not the last read.
async function requireSameHolder({ api, resource, holders: [seen] }) {
  if (seen.mode !== 'exclusive' || seen.handing_over) return;
  const { leader } = await request(withQuery(`${api}/locks/leader`, { name: resource }));
  if (leader?.reference !== seen.reference) throw new Error('This holder does not have the lock any more. Nothing was changed.');
}
function revoke(lock, force) {
  confirmChange({
    title: force ? `Take '${lock.resource}' away?` : `Ask the holders of '${lock.resource}' to release it?`,
    text: force ? 'The next waiter gets the lock, although its holders may still be at work.' : 'They keep the lock until they release it.',
    fields: [lock.holders.slice(0, 3).map(holder => element('p', ['Held by ', ownerOf(holder)])),
      lock.holders.length > 3 && quiet('and others'), reasonField(force)],
    action: force ? 'Take away' : 'Ask to release',
    tone: force ? 'bad' : '',
    async perform({ reason }) {
      await requireSameHolder(lock);
      const result = await request(`${lock.api}/locks/revoke`, { name: lock.resource, force, reason });
      announce(`Holders ${force ? 'removed' : 'asked to release it'}: ${result.holders.length}`);
    },
  });
}

function lockDetails(name, lock) {
  // The state is that of another lock until the server has answered a click.
  if (lock?.resource !== name) return note('Reading…');
  const part = (kind, content, title) =>
    element('div', [title && element('h3', title), content], { kind: `${kind} of ${name}`, className: 'aging' });
  const disabled = !lock.holders.length;
  const changes = lock.changes.map(change => {
    const text = ` ${change.event} ${change.who ?? ''}`;
    return element('li', [quiet(timeOfDay(1000 * change.time)), text], { className: change.event === 'resting' ? 'bad' : '', key: change.at + text });
  });
  return [
    part('why', lock.why.map(line => element('p', line))),
    lock.api && part('actions', box('controls', [button('Ask to release…', () => revoke(lock, false), { disabled }),
      button('Take away…', () => revoke(lock, true), { disabled, className: 'bad' })])),
    lock.graph.arrows.length > 1 && part('graph', waitGraph(lock.graph, byId('lock').clientWidth - 32)),
    !disabled && part('holders', table(lockColumns.holders, lock.holders, lockRow)),
    lock.waiters.length > 0 && part('waiters', table(lockColumns.waiters, lock.waiters, lockRow)),
    lock.spans.length > 0 && part('times', timeLine(lock.spans), 'Time line'),
    part('changes', changes.length ? element('ol', changes, { className: 'changes' }) : quiet('None were seen.'), 'Changes')];
}

views.locks = {
  title: 'Locks',
  isOffered: () => state.viewer.sees_locks,
  enter() {
    byId('order').value = query.get('order') ?? { waiters: 'time', blockers: 'waiters' }[query.get('list')] ?? 'name';
    if (document.activeElement !== byId('filter')) byId('filter').value = query.get('filter') ?? '';
  },
  draw() {
    const isKnown = Boolean(state?.read_at), name = query.get('lock');
    fill('lists', ['Holders', 'Waiters', 'Blockers'].map(title => {
      const list = title.toLowerCase();
      return choice(title, list === (query.get('list') ?? 'holders'), () => go({ list, order: '' }));
    }));
    fill('totals', isKnown && lockFigures());
    fill('graph', isKnown && deadlockCard());
    fill('groups', isKnown && groupList());
    fill('rows', isKnown && state.rows.length > 0 && table([['Lock', lockName], ...lockColumns[state.list]], state.rows,
      row => ({ ...lockRow(row), ariaSelected: String(row.resource === name) })));
    fill('more', isKnown && state.complete && (state.rows_coverage.kind !== 'complete'
      ? 'The store has over 100,000 locks. Lists, groups and the filter cover a part of them, and those with waiters; holdfast ls lists all.'
      : state.rows.length < state.matching
      ? [`${state.rows.length} of ${count(state.matching)} are shown`, state.rows.length < 500 && button('Show more', () => go({ limit: 500 }))]
      : !state.rows.length && `No ${state.list}${query.get('filter') || query.get('prefix') ? ' match' : ''}`));
    drawDrawer('lock', name, () => lockDetails(name, state.lock));
  },
};

let typing;
byId('order').onchange = event => go({ order: event.target.value });
byId('filter').oninput = event => { clearTimeout(typing); typing = setTimeout(() => go({ filter: event.target.value }), 250); };
