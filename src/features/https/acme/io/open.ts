import { setMaxListeners } from 'node:events';
import { AcmeClient } from './client.ts';
import { Issuance, type IssuanceHost } from './issuance.ts';
import { generateKey, readChain } from './keys.ts';
import { checkHostName } from './name-check.ts';

export interface IssuanceConfig
  extends Pick<
    IssuanceHost,
    'log' | 'view' | 'saveAccount' | 'saveCertificate' | 'wallMs' | 'createRequest'
  > {
  /** Ends all requests. */
  readonly signal: AbortSignal;
  /** The issuer validates names at this port. */
  readonly port: number;
  isProxyReady(): boolean;
}

/** Joins the leader's store with the real issuer and the real network. */
export function openIssuance({ signal, port, isProxyReady, ...config }: IssuanceConfig): Issuance {
  // Each request of a batch of checks listens to the signal.
  setMaxListeners(0, signal);
  return new Issuance({
    ...config,
    generateKey,
    readChain,
    monotonicMs: () => performance.now(),
    openIssuer: (settings) => new AcmeClient(settings, signal),
    check: async (name, thumbprint, { resolver }) =>
      isProxyReady()
        ? checkHostName(name, { thumbprint, resolver, port, signal })
        : { verdict: 'no-proxy', detail: 'no task of the proxy runs' },
  });
}
