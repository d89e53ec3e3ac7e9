/** A script for the browser that lists what makes the drawn graph of flows hard to read. */
export const FIND_GRAPH_FAULTS = `(() => {
  const all = (selector) => [...document.querySelectorAll('.graph > div ' + selector)];
  const measure = (element) => ({ element, name: element.parentNode.textContent, ...element.getBoundingClientRect().toJSON() });
  const [boxes, labels, names] = ['.box', '.port', '.name'].map((selector) => all(selector).map(measure));
  const areas = [...boxes, ...labels];
  const has = (area, { x, y }) => x > area.left + 2 && x < area.right - 2 && y > area.top + 2 && y < area.bottom - 2;
  const faults = new Set();
  if (document.documentElement.scrollWidth > innerWidth) faults.add('the page scrolls sideways');
  for (const [at, a] of areas.entries()) {
    if (a.left < 0 || a.right > innerWidth) faults.add(a.name + ' is off the screen');
    for (const b of areas.slice(0, at))
      if (a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom) faults.add(a.name + ' overlaps ' + b.name);
  }
  for (const [at, text] of names.entries())
    if (text.left < boxes[at].left || text.right > boxes[at].right) faults.add(text.name + ' leaves its box');
  for (const { element, name } of [...labels, ...names])
    if (parseFloat(getComputedStyle(element).fontSize) * element.getScreenCTM().a < 11) faults.add(name + ' is too small');
  for (const label of labels) {
    const path = label.element.previousSibling;
    const toScreen = path.getScreenCTM();
    const points = Array.from({ length: path.getTotalLength() / 6 }, (_, i) => path.getPointAtLength(6 * i).matrixTransform(toScreen));
    if (!points.some((point) => has(label, point))) faults.add(label.name + ' is not on its arrow');
    for (const area of areas)
      if (area !== label && points.some((point) => has(area, point))) faults.add(label.name + ' crosses ' + area.name);
  }
  return [...faults];
})()`;
