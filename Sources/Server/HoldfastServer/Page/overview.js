// SPDX-License-Identifier: Apache-2.0
// The overview: whether all is well, and what happened in the last hour.

const trends = new Source(() => 'trends', 5);
// The title of a hidden tab shows trouble too.
const health = Object.assign(new Source(() =>
  withQuery('health', currentView() === 'jobs' ? { limit: 500, filter: query.get('job') } : { limit: 1 }), 1), { hiddenSeconds: 30 });
const ranges = { 5: '5 min', 15: '15 min', 60: '1 hour' };

// What is wrong with the store or the way to it; every section shows that.
function outageMessage() {
  const age = state?.read_at && `The locks on this page are from ${timeOfDay(readAt)}.`;
  if (interruption) return interruption !== 'connecting' && message('bad', 'The present state is not known', [interruption, age]);
  if (state.problem) return message('bad', 'The store does not answer', [state.problem, age]);
  return state.store.problem != null && message('bad', 'The store grants no locks', state.store.problem);
}

function problemLine({ status, summary, next_step, subject: { type, name } }) {
  const view = { store: 'locks', lock: 'locks', job: 'jobs' }[type] ?? 'caches';
  const text = views[view].isOffered() ? link(summary, { view, [type]: type !== 'process' && name }) : summary;
  const step = next_step.split('`').map((part, i) => i % 2 ? element('code', part) : part);
  return element('span', [badge(status, { critical: 'bad', warning: 'warn' }[status]), ' ', text, element('small', ['Next: ', step])], { className: 'problem' });
}

// The server judges. The page only withholds a verdict that is not current.
function verdict() {
  if (isPaused) return message('', 'Paused', `This is the state of ${timeOfDay(readAt)}.`);
  const { status, problems, problems_left_out, not_seen } = !health.isOld && health.data || {};
  if (['warning', 'critical'].includes(status)) return message(status === 'critical' ? 'bad' : 'warn', 'Needs attention',
    [problems.map(problemLine), problems_left_out > 0 && `and ${count(problems_left_out)} more of these kinds`]);
  if (interruption || outageMessage()) return null;
  if (status !== 'well') return message('', health.problem || problems?.some(problem => problem.kind !== 'checking')
    ? 'The health is unknown' : 'Reading…', problems?.map(problemLine) ?? health.problem);
  return state.viewer.sees_all
    ? message('good', 'All is well', ['The store grants locks, and no lock, job, cache or process on this page has a problem.', not_seen && `${not_seen}.`])
    : message('good', 'All is well with the names that you may see', 'Alerts and the trends of locks concern all names, and are left out.');
}

function storeFigures() {
  const { store, viewer } = state;
  const [word, tone] = state.problem ? ['No answer', 'bad'] : interruption ? ['Not known', 'warn']
    : store.problem != null ? ['Grants no locks', 'bad'] : ['Up', 'good'];
  return box('figures', [
    figure('Store', word, store.name, `wide ${tone}`),
    figure('Latency', tone === 'good' ? duration(store.latency_s) : '–', state.server.checks ? 'to acquire and release' : 'is not measured here'),
    jobFigure(),
    figure('Signed in as', viewer.name, viewer.roles.join(', ') + (viewer.sees_all ? '' : ', some names'))]);
}

function trendCharts() {
  const minutes = Object.hasOwn(ranges, query.get('minutes')) ? query.get('minutes') : '60';
  const choices = Object.entries(ranges).map(([value, title]) => choice(title, value === minutes, () => go({ minutes: value })));
  const series = [['Latency', 'latency_s', duration], ['Holders', 'holders', count], ['Waiters', 'waiters', count],
    ['Longest wait', 'oldest_wait_s', duration]].slice(state.server.checks ? 0 : 1);
  return [
    box('controls', [element('h2', ['Trends', quiet(` · ${timeZone()}`)]), legend([['failed', 'outage'], ['gap', 'not measured']]), box('choice', choices)]),
    trends.show('The trends', data => {
      const recent = values => values.slice(-60 * minutes / data.step_s);
      return box('charts', series.filter(([, name]) => data[name]).map(([title, name, format]) =>
        chart(title, recent(data[name]), { format, step: data.step_s, end: trends.readAt, failed: recent(data.failed) })));
    })];
}

function alertCard() {
  const items = state.alert_details.map(alert => element('li', [
    element('h3', [badge(alert.severity, alert.severity === 'critical' ? 'bad' : 'warn'), ' ', alert.summary]),
    element('p', `${alert.measured} since ${timeOfDay(1000 * alert.since)}. ${alert.advice}`),
    element('p', [alert.name, alert.next_step && [' · Next step: ', element('code', alert.next_step)]], { className: 'quiet' })]));
  return items.length > 0 && card('Alerts', element('ul', items, { className: 'items' }));
}

function blockerCard() {
  const columns = [['Lock', row => link(clamped(row.resource), { view: 'locks', lock: row.resource })], ['Holder', ownerOf, 'wide'],
    ['Blocked', row => count(row.blocked), 'number']];
  const content = state.list !== 'blockers' || !state.read_at ? note('Reading…') : tableOr(state.coverage.kind === 'complete' ? 'Nobody waits.' : 'Nobody was found waiting so far.', columns, state.rows.slice(0, 5));
  return card('Who keeps others waiting', box('aging', content), link('All locks', { view: 'locks' }));
}

views.overview = {
  title: 'Overview',
  sources: () => [trends, sharesCaches() && cacheList],
  draw: () => fill('overview-view', state && [
    element('div', verdict(), { id: 'verdict', kind: 'verdict' }), alertCard(), box('aging', deadlockCard()),
    storeFigures(), box('figures aging', state.viewer.sees_locks && lockFigures()), trendCharts(),
    box('pair', [state.viewer.sees_locks && blockerCard(), busiestCaches()])]),
};
