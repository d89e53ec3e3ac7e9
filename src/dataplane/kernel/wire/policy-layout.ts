/** Keys and values of the maps for network policy: the twin of ../bpf/policy-layout.h, which describes the fields. */
import {
  REFUSAL_MAC,
  REFUSAL_WINDOW,
  REFUSALS_PER_SECOND,
  SESSION_CHECK_MS,
  SESSION_ECHO_REPLY,
  SESSION_IDLE_MS,
  SESSION_UNREADABLE,
} from '../../core/policy.js';

export const POLICY_CONSTANTS = {
  VERDICT_ALLOWED: 0,
  VERDICT_AUDITED: 1,
  VERDICT_DENIED: 2,
  PROTOCOL_OTHER: 255,
  RULE_BITS: 192,
  SESSION_UNREADABLE,
  SESSION_ECHO_REPLY,
  SESSION_CHECK_MS,
  SESSION_IDLE_MS,
  REFUSALS_PER_SECOND,
  REFUSAL_WINDOW,
  REFUSAL_MAC,
} as const;

export const POLICY_STRUCTS = {
  policy_setup: { generation: 'u32', is_incomplete: 'u32' },
  policy_state: { overflow: 'u64', second: 'u32', refusals: 'u32' },
  identity: { number: 'u64', group: 'u64' },
  policy_key: { identity: 'u64', vni: 'u32', zero: 'u32' },
  rule: {
    prefix_bits: 'u32',
    vni: 'u32',
    destination: 'u64',
    source: 'u64',
    protocol: 'be16',
    port: 'be16',
    zero: 'u32',
  },
  count_key: {
    source: 'u64',
    destination: 'u64',
    vni: 'u32',
    verdict: 'u32',
    protocol: 'u32',
    port: 'be16',
    zero: 'u16',
  },
  session_key: { veth: 'u32', peer: 'mac', protocol: 'u16', port: 'be16', peer_port: 'be16' },
  session: {
    checked: 'u64',
    peer_number: 'u64',
    peer_group: 'u64',
    generation: 'u32',
    is_outgoing: 'u32',
  },
} as const;
