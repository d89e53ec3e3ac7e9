/** Observes and controls a driver's UDP segmentation (GSO). Destinations are named by `endpointKey`. */
export interface GsoControl {
  /** Returns the destinations that were sent a GSO batch since the last call. */
  takeBatched(): string[];
  /** Replaces the set of destinations that get only single datagrams. */
  setGsoOff(endpoints: ReadonlySet<string>): void;
}

export const endpointKey = (to: { readonly address: string; readonly port: number }): string =>
  `${to.address} ${to.port}`;
