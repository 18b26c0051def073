// SPDX-License-Identifier: Apache-2.0
// The scheduled jobs, from their records in the store; the server puts failed and overdue ones first.

function moment(text) {
  if (!text) return '–';
  const ahead = Math.round((Date.parse(text) - health.readAt) / 1000);
  return [ahead > 0 ? `in ${duration(ahead)}` : `${duration(Math.abs(ahead))} ago`, element('small', new Date(text).toLocaleString('sv'))];
}

const outcomes = { succeeded: ['succeeded', 'good'], failed: ['failed', 'bad'], timedOut: ['timed out', 'bad'], interrupted: ['interrupted', 'warn'] };
const isRunning = job => job.last_run?.outcome === 'running';
const jobColumns = [
  ['Job', job => [isRunning(job) ? link(job.name, { view: 'locks', lock: job.name }) : element('b', job.name), ' ', job.overdue && badge('overdue', 'bad')]],
  ['Last run', ({ last_run: run }) => run ? [badge(...outcomes[run.outcome] ?? [run.outcome]), element('small', run.error)] : 'none yet', 'wide'],
  ['Process', job => job.last_run?.process ?? '–', 'wide'],
  ['Started', job => moment(job.last_run?.started)],
  ['Duration', job => [duration(job.last_run?.duration_s), isRunning(job) && element('small', 'so far')], 'number'],
  ['Last success', job => moment(job.last_success)],
  ['Next', job => moment(job.next)]];

function jobFigure() {
  const jobs = !health.isOld && health.data?.jobs;
  return views.jobs.isOffered() && figure('Jobs', jobs ? link(count(jobs.count), { view: 'jobs' }) : '–',
    jobs ? [`${count(jobs.failed)} failed, ${count(jobs.overdue)} overdue`, remark(jobs.coverage)] : 'not known', jobs?.failed || jobs?.overdue ? 'bad' : '');
}

views.jobs = {
  title: 'Jobs',
  isOffered: () => state.server.jobs && state.viewer.sees_locks,
  draw: () => fill('jobs-view', state && health.show('The jobs', ({ jobs }) => !jobs
    ? message('warn', 'The jobs are not known', link('The overview says why.', { view: 'overview' }))
    : card('Scheduled jobs', [tableOr('No schedules are recorded.', jobColumns, jobs.rows, byName),
      jobs.rows.length < jobs.count && note(`${jobs.rows.length} of ${count(jobs.count)} are shown; holdfast jobs lists all.`)],
    [quiet([timeZone(), remark(jobs.coverage)]), query.get('job') && link('All jobs', { view: 'jobs' })]))),
};
