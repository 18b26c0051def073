// SPDX-License-Identifier: Apache-2.0
// Addresses, the frame around the sections, and the start of the page.

// An address without `view` shows the section that its other items belong to.
function currentView() {
  if (Object.hasOwn(views, query.get('view'))) return query.get('view');
  return query.has('cache') ? 'caches' : ['list', 'order', 'filter', 'limit', 'lock', 'prefix'].some(name => query.has(name)) ? 'locks' : 'overview';
}
const link = (content, items) => element('a', content, { href: withQuery('', items) });
function follow() {
  query = new URLSearchParams(location.search);
  views[currentView()].enter?.();
  if (streamQuery() !== askedQuery) connect();
  pressedAt = -Infinity;
  draw();
}
// Changes items of the address within a section.
function go(items) {
  history.replaceState(null, '', withQuery('', { view: currentView(), ...Object.fromEntries(query), ...items }));
  follow();
}

// The button that opened a drawer gets the focus back.
let opener;
function openDrawer(id, items, event) {
  opener = document.activeElement;
  go(items);
  // With the keyboard, the drawer would be as many keys away as there are rows.
  if (!event.detail) byId(id).focus({ preventScroll: true });
}
function closeDrawer() {
  // A button that is disabled after its action leaves the focus with the body.
  const hadFocus = document.activeElement.closest('.drawer') || document.activeElement === document.body;
  go({ lock: '', key: '' });
  if (hadFocus) opener?.focus({ preventScroll: true });
}
function drawDrawer(id, title, content) {
  byId(id).hidden = !title || !state;
  fill(id, !byId(id).hidden && [element('header', [element('h2', title), button('Close', closeDrawer)]), content()]);
}

function drawFrame(name) {
  const [status, tone] = interruption ? [interruption.split(/[,;:]/)[0], interruption === 'connecting' ? '' : 'bad']
    : isPaused ? [`paused, ${timeOfDay(readAt)}`, 'warn'] : state.problem ? ['no answer', 'bad']
      : state.store.problem != null ? ['grants no locks', 'bad'] : !state.complete ? ['reading the store', '']
        : Date.now() - readAt > 5000 ? [`read at ${timeOfDay(readAt)}`, ''] : ['live', 'good'];
  fill('live', status);
  byId('live').className = `badge ${tone}`;
  document.body.classList.toggle('old', isOld());
  const cache = name === 'caches' && cacheName();
  fill('title', cache ? [link('Caches', { view: name }), quiet(' / '), cache] : views[name].title);
  // A tab in the background shows trouble too.
  const trouble = tone === 'bad' ? status : health.problem ? 'no answer' : (health.data?.status ?? '').replace('well', '');
  document.title = `${trouble && `(${trouble}) `}${cache || views[name].title} · Holdfast`;
  fill('views', Object.entries(views).filter(([, view]) => !view.isOffered || state && view.isOffered()).map(([view, { title }]) =>
    Object.assign(link([icon(view), title], { view }), { kind: view, ariaCurrent: view === name ? 'page' : null })));
  fill('viewer', state && [icon('viewer'), element('span', [element('b', state.viewer.name), state.viewer.roles.join(', ')])]);
  fill('pause', [icon(isPaused ? 'resume' : 'pause'), element('span', isPaused ? 'Resume' : 'Pause')]);
  byId('pause').ariaLabel = isPaused ? 'Resume' : 'Pause';
}

// While a button is pressed, nothing moves under the pointer.
let pressedAt = -Infinity;
function draw() {
  if (state && performance.now() - pressedAt < 5000) return;
  const name = currentView(), view = views[name], isOffered = !state || (view.isOffered?.() ?? true);
  drawFrame(name);
  fill('problems', [outageMessage(), !isOffered && message('warn', 'This section is not available', 'This server does not have it, or your role may not use it.')]);
  for (const other in views) byId(`${other}-view`).hidden = other !== name || !isOffered || !state;
  if (!state) return Object.values(views).forEach(view => view.draw());
  health.poll();
  if (!isOffered) return;
  for (const source of view.sources?.() ?? []) if (source) source.poll();
  view.draw();
}

addEventListener('click', event => {
  const target = event.target.closest('a[href]');
  if (!target || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  history.pushState(null, '', target.href);
  follow();
  scrollTo(0, 0);
  if (!target.checkVisibility()) byId('title').focus();
});
addEventListener('popstate', () => { closeDialog(); follow(); });
addEventListener('resize', draw);
addEventListener('visibilitychange', () => { connect(); draw(); });
addEventListener('keydown', event => {
  if (byId('dialog').open) return;
  if (event.key === 'Escape' && (query.get('lock') || query.get('key'))) closeDrawer();
  const search = event.key === '/' && !event.target.matches('input, select') && ['filter', 'key'].map(byId).find(one => one.checkVisibility());
  if (search) { event.preventDefault(); search.focus(); search.select(); }
});
addEventListener('pointerdown', event => { if (!event.button && event.target.closest('button, a')) pressedAt = performance.now(); });
for (const name of ['pointerup', 'pointercancel']) addEventListener(name, () => { pressedAt = -Infinity; });
addEventListener('pointermove', event => {
  const [area, before] = [event.target.closest?.('.plot')?.getBoundingClientRect(), pointedAt];
  pointedAt = area ? Math.max(0, (event.clientX - area.x) / area.width) : null;
  if (pointedAt !== before) draw();
});
byId('pause').onclick = () => { isPaused = !isPaused; if (!isPaused) connect(); draw(); };

// The theme is that of the system until the viewer chooses one. Browsers can refuse the storage.
const { dataset } = document.documentElement;
try { dataset.theme = localStorage.getItem('holdfast-theme') ?? ''; } catch { /* The theme of the system. */ }
byId('theme').onclick = () => {
  const isDark = dataset.theme ? dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  dataset.theme = isDark ? 'light' : 'dark';
  try { localStorage.setItem('holdfast-theme', dataset.theme); } catch { /* It lasts until the page is closed. */ }
};
byId('theme').append(icon('theme'));
byId('brand').prepend(icon('brand'));
setInterval(draw, 1000);
follow();
