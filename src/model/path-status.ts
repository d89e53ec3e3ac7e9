/**
 * `unknown`: not probed yet, or never heard; VXLAN is sent to its advertised address.
 * `unreachable`: no probe is answered; its tasks get no new flows from this node.
 */
export const PATH_STATES = ['direct', 'relayed', 'unreachable', 'unknown'] as const;

/** The data path from this node to another one: an entry of `paths` in `GET /shoal/v1/status`. */
export interface PathStatus {
  /** Id of the other node. */
  readonly node: string;
  readonly hostname: string;
  readonly state: (typeof PATH_STATES)[number];
  /**
   * Direct: `vxlan`, or `udp`, encrypted through a hole in a NAT or firewall. Relayed: `relay`, through the node `via`,
   * or `tcp`, over the gossip port.
   */
  readonly transport: 'vxlan' | 'udp' | 'relay' | 'tcp';
  /** Address and port of a direct path. */
  readonly endpoint?: string;
  /** Id of the relay. */
  readonly via?: string;
  /** The uplinks of this node and of the other that the path uses, if they have the agent option `uplinks`. */
  readonly uplink?: string;
  readonly peerUplink?: string;
  /** Smoothed round-trip time. */
  readonly rttMs?: number;
  /** Share of recent probes without an answer, 0 to 1. */
  readonly loss?: number;
  /** Largest underlay packet that arrives. */
  readonly mtuBytes?: number;
  /** Largest packet of an unencrypted overlay that is sent in one piece. */
  readonly innerMtuBytes?: number;
  /** The state, transport, relay or MTU last changed then (RFC 3339). */
  readonly changedAt: string;
  readonly cause:
    | 'none'
    | 'not_probed'
    | 'node_down'
    | 'nat'
    | 'other_address'
    | 'port_blocked'
    | 'small_mtu';
  /** The cause as a sentence, with the remedy if there is one. */
  readonly reason: string;
}

/** Engine labels by which a node names the peers that it does not reach in the ordinary way. */
export const PATH_LABELS = {
  unreachable: 'shoal.paths.unreachable',
  relayed: 'shoal.paths.relayed',
  punched: 'shoal.paths.punched',
  mtu: 'shoal.paths.mtu',
} as const;
