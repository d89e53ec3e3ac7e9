/** The leader's orders of certificates for host names (RFC 8555, HTTP-01). */

export { listRetired, replaceKey } from './core/accounts.ts';
export type { AcmeView as IssuanceView } from './core/plan.ts';
export { readAcmeSettings } from './core/settings.ts';
export { describeOrdered } from './core/status.ts';
export { generateKey } from './io/keys.ts';

/** Only a leader whose swarm has host names loads the client. */
export const loadIssuance = async () => (await import('./io/open.ts')).openIssuance;
export const loadClient = () => import('./io/client.ts');
