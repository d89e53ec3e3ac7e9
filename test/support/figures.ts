import { appendFileSync } from 'node:fs';
import type { Test } from 'tap';
import type { Figure, FigureName } from './targets.ts';

const path = process.env['SHOAL_TEST_FIGURES'];

/** True under `npm run bench -- targets`. Measurements that no assertion needs run only then. */
export const isBenchmark = path !== undefined;

/** Reports a measurement that depends on the machine's load. It never fails the test: the benchmark checks it. */
export function recordFigure(t: Test, name: FigureName, value: number): void {
  t.comment(`${name}: ${Number(value.toPrecision(4))}`);
  const figure: Figure = { name, value };
  if (path !== undefined) appendFileSync(path, `${JSON.stringify(figure)}\n`);
}
