import t from 'tap';
import { FlowTable, TCP_OPEN } from '../../../../src/dataplane/services/vtep/core/flow-table.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { fc } from '../../../support/properties.ts';

const CAPACITY = 8;

type Step = readonly ['insert' | 'remove' | 'request' | 'response' | 'wait', pick: number];

const step: fc.Arbitrary<Step> = fc.tuple(
  fc.constantFrom(
    'insert',
    'insert',
    'remove',
    'request',
    'request',
    'request',
    'response',
    'wait',
  ),
  fc.nat(CAPACITY - 1),
);

t.test('lists waiting flows in the order of their requests', async (t) => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 100, size: 'max' }), (steps) => {
      const table = new FlowTable(7, CAPACITY);
      let nowMs = 0;
      let made = 0;
      const flows: number[] = [];
      const settled = new Set<number>();
      let waiting: { readonly flow: number; readonly atMs: number }[] = [];
      for (const [what, pick] of steps) {
        const flow = flows[pick % Math.max(1, flows.length)];
        if (what === 'wait') nowMs += pick;
        else if (what === 'insert') {
          made += 1;
          const key = Int32Array.of(0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, made, 6);
          const inserted = table.insert(key, TCP_OPEN, nowMs);
          if (inserted === -1) continue;
          flows.push(inserted);
          settled.delete(inserted);
        } else if (flow === undefined) continue;
        else if (what === 'request') {
          table.startWaiting(flow, nowMs);
          const isNew = !settled.has(flow) && !waiting.some((one) => one.flow === flow);
          if (isNew) waiting.push({ flow, atMs: nowMs });
        } else {
          if (what === 'response') table.stopWaiting(flow);
          else {
            table.remove(flow);
            flows.splice(flows.indexOf(flow), 1);
          }
          settled.add(flow);
          waiting = waiting.filter((one) => one.flow !== flow);
        }
        for (const held of flows) {
          const atMs = waiting.find((one) => one.flow === held)?.atMs ?? Number.NaN;
          if (!Object.is(table.requestMs(held), atMs)) return false;
          if (table.isUnanswered(held) === settled.has(held)) return false;
        }
        const first = waiting[0];
        if (table.waitingSince(nowMs) !== (first?.flow ?? -1)) return false;
        if (first !== undefined && table.waitingSince(first.atMs - 1) !== -1) return false;
      }
      for (const { flow } of waiting) {
        if (table.waitingSince(nowMs) !== flow) return false;
        table.stopWaiting(flow);
      }
      return table.waitingSince(nowMs) === -1;
    }),
    { numRuns: fuzzRuns(500) },
  );
  t.equal(new FlowTable(7).waitingSince(0), -1, 'before the first flow');
});
