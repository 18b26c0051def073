// SPDX-License-Identifier: Apache-2.0
// The caches: those of a shared tier through the API, or else those of the process that serves the page.

const sharesCaches = () => state.server.caches && state.viewer.sees_caches;
const cacheName = () => query.get('cache');
const cacheList = new Source(() => api('caches'), 3);
const cacheDetails = new Source(() => api('caches/show', { cache: cacheName() }), 2, noteCounters);
const cacheKeys = new Source(() =>
  api('caches/keys', { cache: cacheName(), prefix: query.get('keys'), after: query.get('after'), limit: 15 }), Infinity);
const tierSizes = new Source(() => api('caches/sizes', { cache: cacheName() }), Infinity);
const explanation = new Source(() => (state.server.caches ? api : withQuery)(state.server.caches ? 'caches/explain' : 'explain',
  { cache: cacheName(), key: query.get('key') }), 5);
// The value that the viewer has asked for; it is dropped with the next change of the address.
let shownValue = null;

const knownCaches = () => (state.server.caches ? cacheList.data : state.caches)?.caches ?? [];
// A server that tells only names also counts removed and expired keys.
const storedEntries = tier => covered(tier.bytes == null ? `${counted(tier.entries, 'key')}, with removed ones` : counted(tier.entries, 'entry', 'entries'), tier.coverage);
const storedBytes = tier => tier.bytes == null ? '–' : covered(bytes(tier.bytes), tier.coverage);
const freedText = ({ entries, done, problem }) => [`${counted(entries, 'entry', 'entries')} freed${done ? '' : ' so far'}`, problem].filter(Boolean).join('; ');

const cacheLink = cache => [link(cache.name, { view: 'caches', cache: cache.name }),
  cache.dead_letters > 0 && badge(counted(cache.dead_letters, 'dead letter'), 'bad')];
const hitRatio = figures => figures.reads ? figures.hit_ratio : null;
const ratioColumn = ['Hit ratio', row => [percent(hitRatio(row)), meter(hitRatio(row), 1)]];
const bytesColumn = (title, name) => [title, row => bytes(row[name]), 'number'];
const figureColumns = [ratioColumn, countColumn('Reads', 'reads'), countColumn('Loads', 'loads'), countColumn('Failed loads', 'load_failures'),
  countColumn('Stale', 'stale'), countColumn('Evicted', 'evictions'), countColumn('Entries', 'entries'), bytesColumn('Memory', 'bytes')];
const balanceFigure = (saved, cost) => figure('Saved', duration(saved / 1000), `estimated, at a cost of ${duration(cost / 1000)}`);
function adviceOn(caches) {
  const lines = caches.filter(cache => cache.advice).map(cache => `'${cache.name}': ${cache.advice}`);
  return lines.length > 0 && message('', 'Advice', lines);
}
const byName = row => ({ kind: row.name });

function busiestCaches() {
  if (!views.caches.isOffered()) return null;
  const busiest = knownCaches().toSorted((a, b) => b.reads - a.reads).slice(0, 5);
  const content = state.server.caches && !cacheList.data ? note(cacheList.problem ?? 'Reading…')
    : tableOr('No caches.', [['Cache', cacheLink], ratioColumn, countColumn('Reads', 'reads')], busiest, byName);
  return card('Busiest caches', element('div', content, { className: cacheList.data && cacheList.isOld ? 'is-old' : '' }), link('All caches', { view: 'caches' }));
}

function allCaches({ caches, tier, processes, coverage, problems = [] }) {
  const total = name => sum(caches, cache => cache[name]);
  const concerns = (health.data?.problems ?? []).filter(({ status, subject }) => status !== 'unknown' && ['tier', 'cache', 'process'].includes(subject.type));
  const extra = !tier ? [['Capacity used', cache => percent(cache.capacity ? cache.weight / cache.capacity : null), 'number']]
    : [['In the tier', cache => cache.tier ? [storedEntries(cache.tier), element('small', [storedBytes(cache.tier), remark(cache.tier.coverage)])]
      : cache.shared ? '–' : 'local', 'number'], countColumn('Processes', 'process_count')];
  return [concerns.length > 0 && message('warn', 'Needs attention', concerns.map(problemLine)),
    problems.length > 0 && message('', 'Figures are missing', problems),
    adviceOn(caches),
    box('figures', [
      figure('Hit ratio', percent(total('reads') ? sum(caches, cache => cache.hit_ratio * cache.reads) / total('reads') : null),
        `of ${counted(total('reads'), 'read')}`),
      figure('Loads', covered(count(total('loads')), coverage), `${count(total('load_failures'))} failed`),
      balanceFigure(total('saved_ms'), total('cost_ms')),
      figure('In memory', covered(bytes(total('bytes')), coverage), `estimated, ${counted(total('entries'), 'entry', 'entries')}`),
      tier && figure(`Tier: ${tier.name}`, bytes(tier.used_bytes), tier.maximum_bytes ? `of ${bytes(tier.maximum_bytes)}` : 'of the whole server')]),
    card(tier ? 'Caches' : 'Caches of this process', [
      tableOr('No caches.', [['Cache', cacheLink], ...figureColumns, ...extra], caches, byName),
      note(coverage?.kind === 'partial' ? 'Some processes may not have reported.' : 'Counters begin when a process starts.')]),
    processes?.length > 0 && card('Processes', table([['Process', process => process.name],
      ['State', process => process.failing.length ? badge(process.failing.join(', '), 'bad') : badge(process.age_s > 5 ? 'late' : 'answers', process.age_s > 5 ? 'warn' : '')],
      ['Reported', process => duration(process.age_s) + ' ago', 'number']], processes, process => ({ kind: process.id })))];
}

// Processes report only while somebody asks, so the rates of a cache begin when it is opened.
const [rateStep, rateSteps] = [5, 60];
let rates = { cache: null };
function noteCounters({ name, processes }) {
  const step = Math.floor(Date.now() / 1000 / rateStep);
  if (rates.cache !== name) rates = { cache: name, steps: new Map(), last: new Map() };
  if (!rates.steps.has(step)) rates.steps.set(step, new Map());
  for (const process of processes) {
    const last = rates.last.get(process.id);
    const now = { ...process, at: performance.now() / 1000 - (process.age_s ?? 0), hit: process.hit_ratio * process.reads };
    // The same report can be read twice.
    if (last && now.at - last.at < 1.5) continue;
    rates.last.set(process.id, now);
    if (!last || now.at - last.at > 3 * rateStep) continue;
    const increase = rates.steps.get(step).get(process.id) ?? { at: 0, reads: 0, hit: 0, loads: 0 };
    for (const name in increase) increase[name] += Math.max(0, now[name] - last[name]);
    rates.steps.get(step).set(process.id, increase);
  }
  for (const old of rates.steps.keys()) if (old < step - rateSteps) rates.steps.delete(old);
  for (const id of rates.last.keys()) if (!processes.some(process => process.id === id)) rates.last.delete(id);
}
function rateCharts() {
  const last = Math.floor(cacheDetails.readAt / 1000 / rateStep), options = { step: rateStep, end: cacheDetails.readAt, format: count };
  const length = Math.max(12, last - Math.min(...rates.steps.keys()) + 1);
  const steps = Array.from({ length }, (_, i) => [...rates.steps.get(last - length + 1 + i)?.values() ?? []]);
  const perSecond = name => steps.map(step => step.length ? sum(step, process => process[name] / process.at) : null);
  const [reads, hits] = [perSecond('reads'), perSecond('hit')];
  return box('charts', [chart('Reads per second', reads, options), chart('Loads per second', perSecond('loads'), options),
    chart('Hit ratio', reads.map((all, i) => all ? Math.min(1, hits[i] / all) : null), { ...options, format: percent, top: 1 })]);
}

function changeCache(route, body, done) {
  return request(api(`caches/${route}`), body).then(answer => announce(done(answer))).finally(() => {
    shownValue = null;
    for (const source of [cacheDetails, cacheKeys, explanation]) source.refresh();
    draw();
  });
}
function invalidate(cache, scope) {
  const confirmation = field(`Type the name of the cache: ${cache}`, 'name', { maxLength: 1024 });
  confirmation.oninput = ({ target }) => target.setCustomValidity(target.value === cache ? '' : 'This is not the name of the cache.');
  confirmChange({
    title: scope === 'all' ? `Invalidate all of '${cache}'?` : `Invalidate a ${scope} of '${cache}'?`,
    text: `All processes load ${scope === 'all' ? 'every value' : `the values with this ${scope}`} again${scope === 'all' ? ', and the tier frees their memory' : ''}. This cannot be undone.`,
    fields: [scope === 'all' ? confirmation : field(scope === 'tag' ? 'Tag' : 'Prefix of the keys', scope, { maxLength: 1024 }), reasonField()],
    action: 'Invalidate',
    perform: values => changeCache('invalidate', { cache, reason: values.reason, [scope]: values[scope] ?? true },
      ({ freed }) => `Invalidated ${scope === 'all' ? 'all' : `the ${scope} '${values[scope]}'`} of '${cache}'${freed ? `: ${freedText(freed)}` : ''}`),
  });
}
function removeKey(cache, key) {
  confirmChange({
    title: `Remove '${key}' from '${cache}'?`,
    text: 'The next read loads the value again.',
    fields: reasonField(),
    action: 'Remove',
    perform: ({ reason }) => changeCache('remove', { cache, key, reason }, answer => answer.found === false ? `'${key}' had no value` : `Removed '${key}'`),
  });
}
async function showValue(cache, key) {
  const own = shownValue = { message: 'Reading…' };
  draw();
  Object.assign(own, await request(api('caches/value'), { cache, key }).catch(error => ({ message: error.message })));
  draw();
}

const keyName = ({ key }) => button(clamped(key), event => openDrawer('entry', { key }, event), { className: 'name' });
const byKey = row => ({ kind: row.key });
function oneCache(cache) {
  const shared = cache.processes && [rateCharts(),
    card('Processes', tableOr('No process reports this cache.', [['Process', process => process.name], ...figureColumns],
      cache.processes, process => ({ kind: process.id }))),
    box('pair', [
      card('Hot keys', tableOr('No keys are known yet.', [['Key', keyName], ['', hot => meter(hot.share, cache.hot_keys[0].share), 'wide'],
        ['Share', hot => percent(hot.share), 'number']], cache.hot_keys, byKey), quiet('from a sample of the reads')),
      card('Dead letters', tableOr('No write has been given up.', [['Key', keyName], ['Error', letter => letter.error],
        ['Process', letter => letter.process]], cache.recent_dead_letters, byKey))])];
  return [
    adviceOn([cache]),
    cache.freed?.done === false && message(cache.freed.problem ? 'warn' : '', 'Freeing the memory of invalid entries', freedText(cache.freed)),
    cache.shared && box('controls', [button('Measure the tier', () => { tierSizes.refresh(); go({ sizes: '1' }); }), cache.may.operate && [
      button('Invalidate a tag…', () => invalidate(cache.name, 'tag')), button('Invalidate a prefix…', () => invalidate(cache.name, 'prefix')),
      button('Invalidate all…', () => invalidate(cache.name, 'all'), { className: 'bad' })]]),
    box('figures', [
      figure('Hit ratio', percent(hitRatio(cache)), `in memory, of ${counted(cache.reads, 'read')}`),
      figure('Loads', covered(count(cache.loads), cache.coverage), `${count(cache.load_failures)} failed`),
      balanceFigure(cache.saved_ms, cache.cost_ms),
      figure('In memory', covered(bytes(cache.bytes), cache.coverage), `estimated, ${counted(cache.entries, 'entry', 'entries')}`),
      cache.tier && figure('In the tier', storedBytes(cache.tier), [storedEntries(cache.tier), remark(cache.tier.coverage)]),
      figure('Dead letters', count(cache.dead_letters), cache.pending_writes != null && `${count(cache.pending_writes)} writes pending`,
        cache.dead_letters ? 'bad' : '')]),
    cache.shared && query.get('sizes') && tierSizes.show('The sizes', sizes =>
      memoryCards([sizes], 'Tier by key group', ` in ${counted(sizes.entries, 'entry', 'entries')}${remark(sizes.coverage)}`)),
    shared];
}

const stateBadge = entry => badge(entry.state, { fresh: 'good', stale: 'warn', unreadable: 'bad' }[entry.state]);
const entryColumns = [['State', stateBadge], timeColumn('Age', 'age_s'), timeColumn('TTL left', 'ttl_left_s'), bytesColumn('Size', 'size'),
  ['Tags', entry => entry.tags?.join(', '), 'wide']];
const keyList = ({ entries, next }) => [
  tableOr(next ? 'No keys were found so far.' : 'No keys.', [['Key', keyName], ...entryColumns], entries, byKey),
  (next || query.get('after')) && box('controls body', [button('First keys', () => go({ after: '' }), { disabled: !query.get('after') }),
    button('Next keys', () => go({ after: next }), { disabled: !next })])];

// Indents JSON without parsing it, which would change large numbers.
function indented(json) {
  let depth = 0;
  const line = change => '\n' + '  '.repeat(Math.min(20, depth += change));
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, token => '{['.includes(token) ? token + line(1)
    : '}]'.includes(token) ? line(-1) + token : token === ',' ? token + line(0) : token === ':' ? ': ' : token.trim());
}
function keyDetails(cache, key) {
  const { may = {} } = cacheDetails.data ?? {};
  return explanation.show('The key', data => typeof data === 'string' ? lines(data) : [
    data.sentences.map(line => element('p', line)), table(entryColumns, [data.entry]),
    box('controls', [may.see_values && button('Show the value', () => showValue(cache, key)),
      may.operate && button('Remove…', () => removeKey(cache, key), { className: 'bad' })]),
    shownValue && (shownValue.text == null ? element('p', shownValue.message)
      : [lines(shownValue.form === 'json' ? indented(shownValue.text) : shownValue.text, { id: 'value' }), box('controls', copyButton('value'))])]);
}

views.caches = {
  title: 'Caches',
  isOffered: () => sharesCaches() || state.caches?.caches.length > 0,
  sources: () => [cacheName() && query.get('key') && explanation,
    ...!state.server.caches ? [] : cacheName() ? [cacheDetails, ...cacheDetails.data?.shared ? [cacheKeys, query.get('sizes') && tierSizes] : []] : [cacheList]],
  enter() { shownValue = null; byId('key').value = query.get('key') ?? query.get('keys') ?? ''; },
  forget() { [shownValue, rates] = [null, { cache: null }]; },
  draw() {
    const [name, key, isShared] = [cacheName(), query.get('key'), state?.server.caches];
    const own = state?.caches?.caches.find(cache => cache.name === name);
    fill('caches', !state ? null : isShared ? (name ? cacheDetails.show('The cache', oneCache) : cacheList.show('The caches', allCaches))
      : !name ? box('stack aging', allCaches(state.caches)) : own ? box('stack aging', oneCache(own))
        : message('warn', 'This process has no such cache'));
    byId('keys-card').hidden = !name || !(isShared ? cacheDetails.data?.shared : own);
    byId('list-keys').hidden = !isShared;
    fill('keys', isShared && !byId('keys-card').hidden && cacheKeys.show('The keys', keyList));
    drawDrawer('entry', name && key, () => keyDetails(name, key));
  },
};

byId('find').onsubmit = event => { event.preventDefault(); openDrawer('entry', { key: byId('key').value }, event); };
byId('list-keys').onclick = () => { cacheKeys.refresh(); go({ keys: byId('key').value, after: '', key: '' }); };
