// SPDX-License-Identifier: Apache-2.0
// The scheduled jobs, from their records in the store; the server puts failed and overdue ones first.

function moment(text) {
  if (!text) return '–';
  const ahead = Math.round((Date.parse(text) - health.readAt) / 1000);
  return [ahead > 0 ? `in ${duration(ahead)}` : `${duration(Math.abs(ahead))} ago`, element('small', localTime(text))];
}

const outcomes = { succeeded: ['succeeded', 'good'], failed: ['failed', 'bad'], timedOut: ['timed out', 'bad'], interrupted: ['interrupted', 'warn'] };
const isRunning = job => job.last_run?.outcome === 'running';

const isUnfinished = job => isRunning(job) || job.last_run?.outcome === 'interrupted' || job.last_run?.retry_at;

// With its offset, so that `holdfast jobs --for` reads a copy as the same time.
function localTime(text) {
  const date = new Date(text);
  const minutes = -date.getTimezoneOffset();
  const offset = new Date(Math.abs(minutes) * 60000).toISOString().slice(11, 16);
  return `${date.toLocaleString('sv')}${minutes < 0 ? '-' : '+'}${offset}`;
}

// The name of each change, what it does, and what is said afterwards.
const jobChanges = {
  run: ['Run now', () => 'One process runs it within seconds, also during a pause.', 'has begun a run'],
  retry: ['Retry', (job, time) => `One process runs it for ${localTime(time ?? job.failed_time)}.`, 'has begun a run'],
  dismiss: ['Dismiss', (job, time) => time ? `${localTime(time)} is closed without a run.` : 'All open times are closed without a run.', 'has fewer open times'],
  cancel: ['Cancel run', () => 'The run and its retries end, and its time stays open.', 'has ended its run'],
  pause: ['Pause', () => 'No run begins until it is resumed. A run in progress goes on.', 'is paused'],
  resume: ['Resume', () => 'It runs from its next time on. The times of the pause are not made up for.', 'is resumed'],
};
function changeJob(job, change, time) {
  const [action, describe, done] = jobChanges[change];
  confirmChange({
    title: `${action}: '${job.name}'?`,
    text: describe(job, time),
    fields: [reasonField(change === 'pause')],
    action,
    tone: '',
    async perform({ reason }) {
      await request(api(`jobs/${change}`), { name: job.name, time, reason }).finally(() => health.refresh());
      announce(`'${job.name}' ${done}`);
    },
  });
}
function jobButton(job, change, disabled = false, time = undefined) {
  const [action] = jobChanges[change];
  const ariaLabel = `${action}: ${job.name}${time ? ` for ${localTime(time)}` : ''}`;
  return button(`${action}…`, () => changeJob(job, change, time), { disabled, ariaLabel });
}
const jobActions = ['Actions', job => job.operable && box('controls', [jobButton(job, 'run', isRunning(job)),
  job.failed_time && jobButton(job, 'retry', isRunning(job)), isUnfinished(job) && jobButton(job, 'cancel'),
  jobButton(job, job.paused ? 'resume' : 'pause'), openCount(job) > 1 && jobButton(job, 'dismiss', isRunning(job))]), 'wide'];

const openCount = job => job.open_times.length + job.unlisted_open_times;
const openColumns = [
  ['Job', ({ job }) => element('b', job.name)],
  ['Time', ({ time }) => moment(time)],
  ['Reason', ({ job, reason, error }) => [badge(outcomes[reason]?.[0] ?? reason, job.makes_up ? 'warn' : ''), element('small', error)], 'wide'],
  ['Actions', ({ job, time }) => job.operable && box('controls', ['retry', 'dismiss'].map(change => jobButton(job, change, isRunning(job), time))), 'wide']];

// The latest three of each job, or all that are listed of one job.
function openTimes(jobs) {
  const rows = jobs.flatMap(job => job.open_times.slice(jobs.length > 1 ? -3 : 0).reverse().map(open => ({ ...open, job })));
  return rows.length > 0 && card('Open times', [table(openColumns, rows, row => ({ kind: `${row.job.name} ${row.time}` }))]);
}

function nextRun(job) {
  if (job.paused) return [badge('paused', 'warn'), element('small', `by ${job.paused.by}: ${job.paused.reason}`)];
  if (Date.parse(job.next) < health.readAt - 2000) return isRunning(job) ? 'after this run' : ['was due ', moment(job.next)];
  return [job.last_run?.retry_at && 'retry ', moment(job.next)];
}
const jobColumns = [
  ['Job', job => [isRunning(job) ? link(job.name, { view: 'locks', lock: job.name }) : element('b', job.name), ' ', job.overdue && badge('overdue', 'bad'),
    ' ', openCount(job) > 0 && link(`${count(openCount(job))} open`, { view: 'jobs', job: job.name }),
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
    : [card('Scheduled jobs', [tableOr('No schedules are recorded.', jobs.rows.some(job => job.operable) ? [...jobColumns, jobActions] : jobColumns, jobs.rows, byName),
      jobs.rows.length < jobs.count && note(`${jobs.rows.length} of ${count(jobs.count)} are shown; holdfast jobs lists all.`)],
    [quiet([timeZone(), remark(jobs.coverage)]), query.get('job') && link('All jobs', { view: 'jobs' })]), openTimes(jobs.rows)])),
};
