import type { ListedFault } from '../../src/faults/wire/messages.ts';
import { measureAssertion } from '../../src/gameday/core/assertions.ts';
import {
  type CheckRecord,
  emptyRecording,
  type FaultRecord,
  type Recording,
} from '../../src/gameday/core/recording.ts';
import type { ScenarioOutcome } from '../../src/gameday/outcome.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';

export const faultOf = (
  text: string,
  count: number,
  fields: Partial<ListedFault> = {},
): FaultRecord => ({
  step: 0,
  fromMs: 2100,
  toMs: 3500,
  fault: {
    id: 'f',
    text,
    by: '',
    effect: { kind: 'partition' },
    planes: ['data'],
    afterMs: 0,
    forMs: 1400,
    leftMs: 0,
    state: 'ended',
    subjects: [],
    affected: { count, unit: 'packets', isPartial: false },
    ...fields,
  },
});

/** Ten seconds of requests to two nodes. Node b reboots from 2 s to 4 s, and node a fails in its first half. */
export const recordingOf = (text: string): Recording => ({
  ...emptyRecording(),
  requests: Array.from({ length: 1000 }, (_, i) => ({
    atMs: 10 * i,
    tookMs: i < 900 ? 5 : 50,
    node: i % 2 ? 'b' : 'a',
    error: (i >= 200 && i < (i % 2 ? 400 : 300)) || i === 800 ? text : undefined,
  })),
  faults: [faultOf(text, 12)],
  steps: [
    {
      text,
      fromMs: 2000,
      startMs: 2100,
      toMs: 4000,
      rebooted: ['b'],
      healedMs: 500,
      bands: [{ fromMs: 2100, toMs: 3500, label: text }],
      waits: [
        { fromMs: 3500, toMs: 3600, text },
        { fromMs: 3600, toMs: 3900, text: 'b is not ready' },
        { fromMs: 3900, toMs: 3950, text },
      ],
    },
    { text: 'wait', fromMs: 4000, startMs: 4000, toMs: 10_000, rebooted: [], bands: [], waits: [] },
  ],
  changes: [{ atMs: 2500, kind: 'nodes.down', text }],
});

export const checkOf = (text: string, verdict: CheckRecord['verdict']): CheckRecord => ({
  kind: 'check',
  step: 0,
  fromMs: 2200,
  toMs: 2700,
  name: text,
  command: text,
  place: 'in db.2',
  requirement: 'must succeed',
  verdict,
  detail: 'exit code 1',
  attempts: 1,
  output: text,
});

export function outcomeOf(fields: Partial<ScenarioOutcome> = {}): ScenarioOutcome {
  const { recording = recordingOf('x') } = fields;
  return {
    scenario: parseScenario({ steps: [{ wait: '1s' }] }, 'mine', {}),
    url: '',
    requestsTo: 'url',
    writesTo: 'control-plane',
    recording,
    measurements: measureAssertion(recording),
    verdicts: [],
    warnings: [],
    logs: [],
    stoppedBy: undefined,
    ...fields,
  };
}

/** A failed check and three lost writes, with `text` wherever users and their programs can put one. */
export const failedOutcomeOf = (text: string): ScenarioOutcome =>
  outcomeOf({
    scenario: { ...outcomeOf().scenario, name: text },
    writesTo: 'application',
    recording: {
      ...recordingOf(text),
      checks: [checkOf(text, 'passed'), checkOf(text, 'failed')],
      variables: [{ atMs: 2000, name: 'leader', value: text }],
      audit: {
        acknowledged: 40,
        failed: 2,
        indeterminate: 1,
        recovered: 1,
        lost: [22, 30, 36].map((value) => ({
          value,
          atMs: 100 * value,
          tookMs: 100,
          place: `in ${text}`,
        })),
      },
    },
    verdicts: [
      { assertion: text, measured: text, passed: true, check: 0 },
      { assertion: text, measured: text, passed: false, check: 1, reason: text },
      { assertion: 'writes.lost == 0', measured: '3', passed: false },
    ],
    warnings: [text],
    logs: [{ task: 'db.2', node: text, state: text, lines: [{ atMs: 2600, text }], omitted: 4 }],
  });
