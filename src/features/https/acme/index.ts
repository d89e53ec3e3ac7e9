/** The leader's orders of certificates for host names (RFC 8555, HTTP-01). */

export { listRetired, replaceKey } from './core/accounts.js';
export type { AcmeView as IssuanceView } from './core/plan.js';
export { readAcmeSettings } from './core/settings.js';
export { describeOrdered } from './core/status.js';
export { generateKey } from './io/keys.js';

/** Only a leader whose swarm has host names loads the client. */
export const loadIssuance = async () => (await import('./io/open.js')).openIssuance;
export const loadClient = () => import('./io/client.js');
