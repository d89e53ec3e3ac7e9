export type { FaultNode } from './core/selectors.ts';
export type { FaultList, FaultRequest, ListedFault, PartState } from './wire/messages.ts';
