/** Cases of the rule for when a UDP flow leaves its task. The tests of all executors run them. */
export interface TaskHealth {
  readonly state: 'starting' | 'ready' | 'draining';
  readonly isFailing?: true;
}

const READY = { state: 'ready' } as const;
const DRAINING = { state: 'draining' } as const;
const FAILING = { state: 'ready', isFailing: true } as const;

/** The flow has the first task. Then that one and a second task take these states. */
export const UNREADY_CASES: readonly {
  readonly name: string;
  readonly tasks: readonly [TaskHealth, TaskHealth];
  readonly moves: boolean;
}[] = [
  { name: 'stays with a ready task', tasks: [READY, READY], moves: false },
  { name: 'leaves a draining task', tasks: [DRAINING, READY], moves: true },
  { name: 'leaves a task that starts again', tasks: [{ state: 'starting' }, READY], moves: true },
  { name: 'leaves a task that fails its check', tasks: [FAILING, READY], moves: true },
  { name: 'stays if no task is ready', tasks: [DRAINING, { state: 'starting' }], moves: false },
  { name: 'stays with the only ready task', tasks: [FAILING, DRAINING], moves: false },
];
