/** The agent's settings that select and size the drivers of the data process. */
export interface DataPathConfig {
  readonly dataPathDriver: 'auto' | 'kernel' | 'native' | 'portable';
  readonly ingressDriver: 'auto' | 'native' | 'portable';
  readonly ingressThreads: number;
  readonly kernelFlows: number;
  readonly relayBytesPerSecond: number;
  readonly outsideSubnet: string | undefined;
}
