// SPDX-License-Identifier: Apache-2.0
// Bars, charts, the graph of waits and the time line.

// A part of a bar; `start` and `share` are from 0 to 1.
const segment = (start, share, className = '', title) => svg('rect',
  { x: 100 * start + '%', width: 100 * Math.max(0, share) + '%', height: '100%', class: className }, title && svg('title', {}, title));
const bar = (segments, className = '') => svg('svg', { class: `bar ${className}`, 'aria-hidden': true }, segments);
const meter = (part, whole) => bar(segment(0, whole ? part / whole : 0));

// Where the pointer is in a chart, from 0 to 1; all charts show their figure of that time.
let pointedAt = null;
// The runs of adjacent indices that pass a test, each as its first and last index.
function runs(length, test) {
  const found = [];
  for (let i = 0; i < length; i++) if (test(i)) found.at(-1)?.[1] === i - 1 ? found.at(-1)[1] = i : found.push([i, i]);
  return found;
}
// A figure over time: a value or null for each step of `step` seconds up to the time `end`. No line crosses a gap.
function chart(title, values, { format, step, end, failed = [], top }) {
  const [length, largest] = [values.length, Math.max(0, ...values)];
  const y = i => (100 - 100 * values[i] / (top ?? (1.15 * largest || 1))).toFixed(1);
  const bands = (className, test) => runs(length, test).map(([first, last]) =>
    svg('rect', { x: first, width: last - first + 1, height: 100, class: className }));
  const lines = runs(length, i => values[i] != null).map(([first, last]) => {
    const points = values.slice(first, last + 1).map((_, i) => `L${first + i + 0.5} ${y(first + i)}`).join('');
    const line = `M${first} ${y(first)}${points}H${last + 1}`;
    return [svg('path', { d: `${line}V100H${first}z`, class: 'area' }), svg('path', { d: line, class: 'line' })];
  });
  const timeOf = i => timeOfDay(end - 1000 * step * (length - 1 - i));
  // The last step may have only just begun.
  const newest = values.at(-1) == null && !failed.at(-1) ? length - 2 : length - 1;
  const shown = pointedAt == null ? newest : Math.min(length - 1, Math.floor(pointedAt * length));
  const peak = values.some(value => value != null) ? `peak ${format(largest)}` : 'no data';
  const plot = svg('svg', { class: 'plot', viewBox: `0 0 ${length} 100`, preserveAspectRatio: 'none', role: 'img',
    'aria-label': `${title}: ${peak}` }, [
    svg('path', { d: [0, 50, 100].map(level => `M0 ${level}H${length}`).join(''), class: 'grid' }),
    bands('gap', i => values[Math.min(i, newest)] == null && !failed[Math.min(i, newest)]), bands('failed', i => failed[i]), lines,
    pointedAt != null && svg('path', { d: `M${shown + 0.5} 0V100`, class: 'pointer' })]);
  const made = card(title, box('body', [
    box('axis', [element('span', peak), element('span', pointedAt != null && timeOf(shown))]), plot,
    box('axis', [0, length - 1].map(i => element('span', timeOf(i).slice(0, step * length < 300 ? 8 : 5))))]),
  // The figure of a step would contradict the present one above the chart, so it needs its time.
  element('b', values[shown] != null ? pointedAt != null && format(values[shown]) : failed[shown] ? 'outage' : 'no data'));
  made.classList.add('chart');
  return made;
}
const legend = items => box('legend', items.map(([className, title]) => element('span', title, { className })));

// Names often differ only at their ends, so a text that is wider than `room` pixels loses its middle.
const ruler = Object.assign(document.createElement('canvas').getContext('2d'), { font: '12px system-ui, sans-serif' });
function shortened(text, room) {
  const characters = [...visible(text)];
  let shown = characters.join('');
  for (let kept = Math.min(30, characters.length >> 1); kept > 0 && ruler.measureText(shown).width > room; kept--)
    shown = [...characters.slice(0, kept), '…', ...characters.slice(-kept)].join('');
  return shown;
}
// The level of each node of a graph. Owners are on even levels and locks on odd ones, or the reverse.
function levelsOf(graph) {
  const next = graph.nodes.map((_, i) => graph.arrows.filter(arrow => arrow.from === i).map(arrow => arrow.to));
  const [levels, seen, order] = [graph.nodes.map(node => Number(node.lock)), new Set(), []];
  function visit(node) {
    if (seen.has(node)) return;
    seen.add(node);
    next[node].forEach(visit);
    order.unshift(node);
  }
  const isTarget = new Set(graph.arrows.map(arrow => arrow.to));
  [...graph.nodes.keys()].sort((a, b) => isTarget.has(a) - isTarget.has(b)).forEach(visit);
  // In a deadlock, the arrow that leads back to a node on the way does not move that node.
  for (const node of order) for (const to of next[node])
    if (order.indexOf(to) > order.indexOf(node)) levels[to] = Math.max(levels[to], levels[node] + 1);
  return levels.map(level => level - Math.min(...levels));
}
// An owner points to the lock that it waits for, and a lock to its holders: from left to right if that fits in `room` pixels,
// else downwards. An arrow is straight next to its owner, and has its label there, where no other arrow bends.
function waitGraph(graph, room) {
  const levels = levelsOf(graph), filled = [];
  const slots = levels.map(level => filled[level] = (filled[level] ?? -1) + 1);
  // A drawing may shrink by a sixth.
  const isDown = filled.length * 270 - 110 > 1.2 * room && Math.max(...filled.flat()) < 4;
  // Positions are along the arrows and across them.
  const [length, breadth, straight, bend] = isDown ? [42, Math.max(...filled.flat()) ? 160 : 230, 30, 26] : [160, 42, 76, 34];
  const xy = (along, across) => isDown ? [across, along] : [along, across];
  const start = node => levels[node] * (length + straight + bend), middle = node => slots[node] * (breadth + 14) + breadth / 2;
  const corners = [], labelled = new Set();
  let lane = Math.max(...levels.map((_, node) => middle(node))) + breadth / 2 + 6;
  const arrows = graph.arrows.map(({ from, to, label, deadlocked }) => {
    const [isHeld, tone] = [graph.nodes[from].lock, deadlocked ? 'bad' : ''];
    const [tail, tip] = [start(from) + length, start(to)];
    const [leave, arrive] = isHeld ? [tail, tip - straight] : [tail + straight, tip - 8];
    const half = (leave + arrive) / 2;
    let route = `L${xy(leave, middle(from))}C${xy(half, middle(from))} ${xy(half, middle(to))} ${xy(arrive, middle(to))}`;
    // An arrow that leads back or skips a level goes around the nodes.
    if (levels[to] !== levels[from] + 1) {
      lane += 10;
      const around = [xy(leave + 12, middle(from)), xy(leave + 12, lane), xy(arrive - 12, lane), xy(arrive - 12, middle(to))];
      corners.push(...around);
      route = around.map(point => `L${point}`).join('');
    }
    const [owner, labelAt] = isHeld ? [to, tip - straight / 2 - 4] : [from, tail + straight / 2];
    const [x, y] = isDown ? [middle(owner) + 9, labelAt + 4] : [labelAt, middle(owner) - 7];
    const isFirst = !labelled.has(`${owner} ${isHeld}`) && labelled.add(`${owner} ${isHeld}`);
    return [svg('path', { d: `M${xy(tail, middle(from))}${route}L${xy(tip - 6, middle(to))}`, class: `arrow ${tone}` }),
      svg('path', { d: `M${xy(tip, middle(to))}L${xy(tip - 8, middle(to) - 4)}L${xy(tip - 8, middle(to) + 4)}z`, class: `head ${tone}` }),
      isFirst && svg('text', { x, y, 'text-anchor': isDown ? 'start' : 'middle', class: `label ${tone}` }, label.split(',')[0])];
  });
  const [width, height] = xy(length, breadth);
  const nodes = graph.nodes.map((node, i) => {
    const [x, y] = xy(start(i), middle(i) - breadth / 2);
    corners.push([x, y], [x + width, y + height]);
    const [, process, label] = !node.lock && node.label.match(/^(.*?) \((.*)\)$/s) || [];
    const line = (text, offset, className = '') =>
      svg('text', { x: x + width / 2, y: y + offset, 'text-anchor': 'middle', class: className }, shortened(text, width - 4));
    return svg('g', {}, [svg('title', {}, node.label),
      svg('rect', { x, y, width, height, rx: node.lock ? 6 : 21, class: node.lock ? 'box lock' : 'box' }),
      label ? [line(label, 18), line(process, 32, 'quiet')] : line(node.label, 25)]);
  });
  const [[left, right], [top, bottom]] = [0, 1].map(axis => corners.map(point => point[axis]))
    .map(places => [Math.min(...places) - 2, Math.max(...places) + 2]);
  const scale = Math.min(1, Math.max(5 / 6, room / (right - left)));
  const drawing = svg('svg', { viewBox: `${left} ${top} ${right - left} ${bottom - top}`, width: scale * (right - left),
    class: 'graph', role: 'img', 'aria-label': 'Who waits for which lock, and who holds it' }, [arrows, nodes]);
  return [box('scroll', drawing), graph.left_out > 0 && note(`${graph.left_out} more are not drawn`)];
}

// Who held the lock when: a bar for each time, the last ones below. Red bars end with a lost lease.
function timeLine(spans) {
  const first = Math.max(1, ...spans.map(span => span.start_s));
  return box('times', [spans.map(span => {
    const [length, lost] = [span.start_s - (span.end_s ?? 0), span.lost ? ', lease lost' : ''];
    const part = segment(Math.min(0.995, 1 - span.start_s / first), Math.max(0.005, length / first),
      span.end_s == null || span.lost ? '' : 'ended', `${span.mode}, for ${duration(length)}${lost}`);
    return [element('p', span.who + lost), bar(part, span.lost ? 'bad' : '')];
  }), element('p'), box('axis', [element('span', duration(first) + ' ago'), element('span', 'now')])]);
}
