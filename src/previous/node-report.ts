/** A 0.9 manager rejects a node's report that lacks these fields, although it reads `outcomes` instead. */
export const PREVIOUS_REPORT_FIELDS = { failingPorts: [] } as const;
