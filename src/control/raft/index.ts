export { RaftError, RaftStorageError } from './core/errors.js';
export type { Member, Membership, RaftId, RaftStatus } from './core/types.js';
export { readSnapshot, type StateMachine } from './io/applier.js';
export { RaftNode } from './io/raft-node.js';
export type { RaftNodeStatus, RaftPurpose } from './io/raft-node-config.js';
export { type DiskStorage, openRaftStorage } from './io/storage/disk-storage.js';
export { generateUnlockKey, KeyStore } from './io/storage/key-store.js';
export { forceMembership, type RaftStorage } from './io/storage/storage.js';
