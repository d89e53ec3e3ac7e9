// One module to import dynamically, so that the bundle has one file with only these parts of libp2p.
export { privateKeyFromRaw } from '@libp2p/crypto/keys';
export { gossipsub } from '@libp2p/gossipsub';
export { noise } from '@libp2p/noise';
export { peerIdFromPrivateKey } from '@libp2p/peer-id';
export { tcp } from '@libp2p/tcp';
export { yamux } from '@libp2p/yamux';
export { multiaddr } from '@multiformats/multiaddr';
export { createLibp2p } from 'libp2p';
export { CircuitConnection } from './circuit-connection.ts';
