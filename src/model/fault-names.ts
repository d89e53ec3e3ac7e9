/** This socket is in the agent's data directory while a fault injector runs. Deleting it ends the node's faults. */
export const FAULT_SOCKET = 'fault.sock';

/** In the environment of an agent that a fault has restarted: the kind of the fault. */
export const FAULT_RESTART_VARIABLE = 'SHOAL_FAULT_RESTART';

export const GAMEDAY_SERVICE = 'shoal-gameday';

/** This label of the service gives the time without an update after which the managers remove it. */
export const GAMEDAY_LEASE_LABEL = 'shoal.gameday.lease';
