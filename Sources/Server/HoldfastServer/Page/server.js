// SPDX-License-Identifier: Apache-2.0
// What the page knows of the server: the stream of states, data that is polled, and requests.

// The address holds what is selected, so that it can be sent to a colleague.
let query = new URLSearchParams(location.search);
// The sections by name. Each has a `title` and `draw()`, and can have `isOffered()`, `sources()`, `enter()` and `forget()`.
const views = {};
// The state that is shown, and when its locks were read; null before the first one, and after the access has ended.
let [state, readAt] = [null, 0];
// Why the stream brings no states; '' while it does.
let interruption = 'connecting';
let isPaused = false;
const isOld = () => Boolean(interruption || state?.problem);
// How many milliseconds can pass between two reads of a store that works; a large store is read less often.
const longestPeriod = state => 1000 * (state?.period_s ?? 1) + 1500;

// A proxy can add a prefix to the path, so all requests are below the address of the page.
const base = () => location.origin + location.pathname.replace(/\/?$/, '/');
const withQuery = (path, items) => `${path}?${new URLSearchParams(Object.entries(items).filter(([, value]) => value))}`;
const api = (path, items = {}) => withQuery(`${state.server.api}/${path}`, items);

// Sends a GET, or a POST if there is a body. Throws an error with a sentence for the viewer, and the `status` if there is one.
async function request(path, body, seconds = body ? 30 : 10) {
  const change = body && { method: 'POST', body: JSON.stringify(body),
    headers: { 'Content-Type': 'application/json', 'X-Requested-With': 'holdfast' } };
  const unknown = body ? ' The outcome is not known.' : '';
  let response, answer;
  try {
    response = await fetch(base() + path, { signal: AbortSignal.timeout(seconds * 1000), ...change });
    answer = await (response.headers.get('Content-Type')?.includes('json') ? response.json() : response.text());
  } catch { throw new Error('The server did not answer.' + unknown); }
  if (response.ok) return answer;
  const detail = answer.detail ?? answer.error?.message ?? `the server answered with status ${response.status}`;
  const isKnown = answer.outcome_known ?? response.status < 500;
  throw Object.assign(new Error(`${detail}.${isKnown ? '' : unknown}`), { status: response.status });
}

// Data that is read while a section shows it. After a failure it keeps the last answer, unless the server refuses it now.
class Source {
  static all = [];
  constructor(path, seconds, onData) {
    Object.assign(this, { path, seconds, onData });
    this.forget();
    Source.all.push(this);
  }
  forget() { Object.assign(this, { data: null, problem: null, readAt: 0, asked: null, dueAt: 0, pending: null }); }
  refresh() { Object.assign(this, { dueAt: 0, pending: null }); }
  // Whether the last request failed, or the next answer is overdue.
  get isOld() { return Boolean(this.problem) || !isPaused && Date.now() - this.readAt > 1000 * (this.seconds + 5); }
  async poll() {
    if (this.path() !== this.asked) this.forget();
    const delay = document.hidden ? 1000 * (this.hiddenSeconds ?? Infinity) : 0;
    if (this.pending || this.dueAt && (isPaused || performance.now() < this.dueAt + delay)) return;
    this.asked = this.path();
    const pending = this.pending = request(this.asked);
    const [data, error] = await pending.then(data => [data], error => [null, error]);
    if (this.pending !== pending) return;
    Object.assign(this, { pending: null, problem: error?.message, dueAt: performance.now() + 1000 * (error ? 3 : this.seconds) });
    if (!error) {
      Object.assign(this, { data, readAt: Date.now() });
      this.onData?.(data);
    } else if (error.status < 429) this.data = null;
    draw();
  }
  // The content that a function makes of the data, marked if it is old.
  show(what, content) {
    const age = this.data && `What is shown is from ${timeOfDay(this.readAt)}.`;
    return [this.problem ? message('bad', `${what} cannot be read`, [this.problem, age]) : !this.data && note('Reading…'),
      this.data && element('div', content(this.data), { className: `stack ${this.isOld ? 'is-old' : ''}`, kind: what }),
      this.data && this.seconds === Infinity && note([`Read at ${timeOfDay(this.readAt)}.`, button('Read again', () => { this.refresh(); draw(); })])];
  }
}

// Removes all that the page has shown.
function endAccess(text) {
  [state, interruption] = [null, text];
  for (const part of [...Source.all, ...Object.values(views)]) part.forget?.();
  closeDialog();
  draw();
}

const streamQuery = () => withQuery('events', currentView() !== 'locks' ? { list: 'blockers', limit: 5 }
  : Object.fromEntries(['list', 'order', 'filter', 'limit', 'lock', 'prefix'].map(name => [name, query.get(name)])));
// The server sends something every 3 s. EventSource hides that and the status, and gives up after a 502.
const [longestSilence, retryDelay] = [8000, 2000];
// `shownQuery` is the query that the state answers.
let connection, timer, askedQuery, shownQuery;
async function connect() {
  connection?.abort();
  const [own, path] = [connection = new AbortController(), askedQuery = streamQuery()];
  // A browser has six connections to a server, which hidden tabs must not use up.
  if (document.hidden) { clearTimeout(timer); interruption = 'connecting'; return; }
  const connectAfter = delay => { clearTimeout(timer); timer = setTimeout(() => { lost(); connect(); }, delay); };
  let reason = 'connection lost';
  const lost = () => { interruption = reason + ', trying again'; draw(); };
  const end = text => { clearTimeout(timer); own.abort(); endAccess(text); };
  const signedOut = 'signed out; reload the page to sign in';
  connectAfter(longestSilence);
  try {
    const response = await fetch(base() + path, { signal: own.signal, headers: { Accept: 'text/event-stream' } });
    if ([401, 403].includes(response.status)) return end(signedOut);
    if (response.status === 400) return end('this address is wrong: ' + (await response.json()).error.message);
    if (!response.ok) throw new Error(reason = `connection lost (status ${response.status})`);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let [rest, latest, latestAt] = ['', null, performance.now()];
    for (let chunk; !(chunk = await reader.read()).done && own === connection;) {
      connectAfter(longestSilence);
      const events = (rest + chunk.value).split('\n\n');
      rest = events.pop();
      if (events.some(event => event.startsWith('event: denied'))) return end(signedOut);
      const last = events.findLast(event => event.startsWith('data: '));
      if (last) {
        const next = JSON.parse(last.slice(6));
        // Between two reads, the server repeats the state with its last check of the store.
        if (next.problem || next.read_at !== latest?.read_at) [interruption, latestAt] = ['', performance.now()];
        latest = next;
        // During a pause, another selection still gets its answer.
        if (!isPaused || shownQuery !== path || !state) {
          if (next.read_at !== state?.read_at) readAt = Date.now() - 1000 * next.age_s;
          [state, shownQuery] = [next, path];
        }
      }
      if (!latest?.problem && performance.now() - latestAt > longestPeriod(latest)) interruption = 'waiting for the store';
      draw();
    }
  } catch { /* The same as the end of the stream. */ }
  if (own !== connection) return;
  lost();
  connectAfter(retryDelay);
}
