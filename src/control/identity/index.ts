/** The swarm's CA, node certificates, join tokens, and the protocol to obtain them (`shoal-ca/1`). */

export { rawPublicKeyOf } from '../../base/io/ed25519.ts';
export { readPeerCertificate } from '../transport/certificates.ts';
export { finishRotation, rotationDelayMs, trustBundle } from './core/ca-state.ts';
export { peerIdOf, publicKeyOfPeer } from './core/peer-id.ts';
export { chooseValidity } from './core/validity.ts';
export { authenticateManager, type ManagerTrust } from './io/authenticate-manager.ts';
export * from './io/authority.ts';
export { type Joined, joinSwarm, renewIdentity } from './io/ca-client.ts';
export { CaServer, type CaServerBackend } from './io/ca-service.ts';
export * from './io/identity.ts';
export { PeerAuthorizer, showsNewRoot } from './io/peer-authorizer.ts';
export { listUnrotated, refuseExternalCas, startRotation } from './io/rotation.ts';
export { createSigningRequest, readAuthorityKeyId } from './io/x509.ts';
export { parseCaReply } from './wire/ca-messages.ts';
export { type CaState, parseCaState } from './wire/ca-state.ts';
