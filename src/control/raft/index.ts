export { RaftError, RaftStorageError, refusalError } from './core/errors.ts';
export type { Member, Membership, RaftId, RaftStatus } from './core/types.ts';
export { readSnapshot, type StateMachine } from './io/applier.ts';
export { RaftNode } from './io/raft-node.ts';
export type { RaftNodeStatus, RaftPurpose } from './io/raft-node-config.ts';
export { type DiskStorage, openRaftStorage } from './io/storage/disk-storage.ts';
export { generateUnlockKey, KeyStore } from './io/storage/key-store.ts';
export { forceMembership, type RaftStorage } from './io/storage/storage.ts';
