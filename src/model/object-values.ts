/** The ids and values that both the types of objects and their schemas need. */
import type { Brand } from '../base/brand.ts';

/** Ids are 25 characters of `[0-9a-z]`. */
export type NodeId = Brand<string, 'NodeId'>;
export type NetworkId = Brand<string, 'NetworkId'>;
export type ClusterId = Brand<string, 'ClusterId'>;
export type AttachmentId = Brand<string, 'AttachmentId'>;
export type SecretId = Brand<string, 'SecretId'>;
export type ConfigId = Brand<string, 'ConfigId'>;
export type ServiceId = Brand<string, 'ServiceId'>;
export type TaskId = Brand<string, 'TaskId'>;

export const ROUTES_MAX = 64;

/**
 * The phases of a running network's switch to encryption. Nodes accept plain and encrypted datagrams in the first two, and
 * send encrypted ones from the second on.
 */
export const ENCRYPTION_PHASES = ['accepting', 'sending', 'switched'] as const;

/** The states are in order: a task never returns to an earlier one. */
export const TASK_STATES = [
  'new',
  'pending',
  'assigned',
  'accepted',
  'preparing',
  'ready',
  'starting',
  'running',
  'complete',
  'shutdown',
  'failed',
  'rejected',
  'remove',
  'orphaned',
] as const;
