import type { ObservedState } from './rows.ts';

interface Description {
  /** For tables. */
  readonly word: string;
  /** Follows the gateway's name in a sentence. */
  readonly text: string;
  readonly isBroken?: true;
}

const DESCRIPTIONS: Readonly<Record<ObservedState, Description>> = {
  ready: { word: 'ready', text: 'is ready' },
  indirect: { word: 'ready', text: 'is ready, and uses its default route' },
  drained: { word: 'drained', text: 'is drained' },
  no_address: { word: 'standby', text: "does not hold the route's source address" },
  unknown: { word: 'unknown', text: 'has not reported its state' },
  suspect: { word: 'suspect', text: 'has missed its latest health checks' },
  no_route: {
    word: 'no route',
    text: 'has no route that carries the traffic',
    isBroken: true,
  },
  not_set_up: { word: 'not set up', text: 'is not set up', isBroken: true },
  down: { word: 'down', text: 'does not reply', isBroken: true },
  absent: { word: 'down', text: 'has no live endpoint on the network', isBroken: true },
};

/** A node of a later release may report a state that this one does not know. */
export const describeGatewayState = (state: string): Description =>
  DESCRIPTIONS[Object.hasOwn(DESCRIPTIONS, state) ? (state as ObservedState) : 'unknown'];

export const isBrokenState = (state: string) => describeGatewayState(state).isBroken === true;
