// SPDX-License-Identifier: Apache-2.0
// The scheduled jobs, from their records in the store; the server puts failed and overdue ones first.

function moment(text) {
  if (!text) return '–';
  const ahead = Math.round((Date.parse(text) - health.readAt) / 1000);
  return [ahead > 0 ? `in ${duration(ahead)}` : `${duration(Math.abs(ahead))} ago`, element('small', new Date(text).toLocaleString('sv'))];
}

const outcomes = { succeeded: ['succeeded', 'good'], failed: ['failed', 'bad'], timedOut: ['timed out', 'bad'], interrupted: ['interrupted', 'warn'] };
const isRunning = job => job.last_run?.outcome === 'running';

const jobChanges = {
  run: ['Run now', () => 'One process runs it within seconds, also during a pause.'],
  retry: ['Retry', job => `One process runs it again for ${new Date(job.failed_time).toLocaleString('sv')}.`],
  pause: ['Pause', () => 'No run begins until it is resumed. A run in progress goes on.'],
  resume: ['Resume', () => 'It runs from its next time on. The times of the pause are not made up for.'],
};
function changeJob(job, change) {
  const [action, describe] = jobChanges[change];
  confirmChange({
    title: `${action}: '${job.name}'?`,
    text: describe(job),
    fields: [reasonField(change === 'pause')],
    action,
    tone: '',
    async perform({ reason }) {
      const result = await request(api(`jobs/${change}`), { name: job.name, reason }).finally(() => health.refresh());
      announce(result.time ? `The run of '${job.name}' has begun` : `'${job.name}' is ${change}d`);
    },
  });
}
function jobButton(job, change, disabled = false) {
  const [action] = jobChanges[change];
  return button(`${action}…`, () => changeJob(job, change), { disabled, ariaLabel: `${action}: ${job.name}` });
}
const jobActions = ['Actions', job => job.operable && box('controls', [jobButton(job, 'run', isRunning(job)),
  job.failed_time && jobButton(job, 'retry', isRunning(job)), jobButton(job, job.paused ? 'resume' : 'pause')]), 'wide'];

function nextRun(job) {
  if (job.paused) return [badge('paused', 'warn'), element('small', `by ${job.paused.by}: ${job.paused.reason}`)];
  if (Date.parse(job.next) < health.readAt - 2000) return isRunning(job) ? 'after this run' : ['was due ', moment(job.next)];
  return [job.last_run?.retry_at && 'retry ', moment(job.next)];
}
const jobColumns = [
  ['Job', job => [isRunning(job) ? link(job.name, { view: 'locks', lock: job.name }) : element('b', job.name), ' ', job.overdue && badge('overdue', 'bad'),
    element('small', job.schedule)]],
  ['Last run', ({ last_run: run }) => run ? [badge(...outcomes[run.outcome] ?? [run.outcome]), element('small', run.error)] : 'none yet', 'wide'],
  ['Process', job => job.last_run?.process ?? '–', 'wide'],
  ['Started', job => moment(job.last_run?.started)],
  ['Duration', job => [duration(job.last_run?.duration_s), isRunning(job) && element('small', 'so far')], 'number'],
  ['Last success', job => moment(job.last_success)],
  ['Next', nextRun]];

function jobFigure() {
  const jobs = !health.isOld && health.data?.jobs;
  return views.jobs.isOffered() && figure('Jobs', jobs ? link(count(jobs.count), { view: 'jobs' }) : '–',
    jobs ? [`${count(jobs.failed)} failed, ${count(jobs.overdue)} overdue`, jobs.paused > 0 && `, ${count(jobs.paused)} paused`, remark(jobs.coverage)] : 'not known');
}

views.jobs = {
  title: 'Jobs',
  isOffered: () => state.server.jobs && state.viewer.sees_locks,
  draw: () => fill('jobs-view', state && health.show('The jobs', ({ jobs }) => !jobs
    ? message('warn', 'The jobs are not known', link('The overview says why.', { view: 'overview' }))
    : card('Scheduled jobs', [tableOr('No schedules are recorded.', jobs.rows.some(job => job.operable) ? [...jobColumns, jobActions] : jobColumns, jobs.rows, byName),
      jobs.rows.length < jobs.count && note(`${jobs.rows.length} of ${count(jobs.count)} are shown; holdfast jobs lists all.`)],
    [quiet([timeZone(), remark(jobs.coverage)]), query.get('job') && link('All jobs', { view: 'jobs' })]))),
};
