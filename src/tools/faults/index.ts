export type { FaultNode } from './core/selectors.js';
export type { FaultList, FaultRequest, ListedFault, PartState } from './wire/messages.js';
