/** The part of Raft's status that the leader watch reads. All IDs are Raft IDs. */
export interface GroupStatus {
  readonly id: number;
  readonly role: string;
  readonly term: number;
  /** 0 if unknown. */
  readonly leader: number;
  readonly members: readonly { readonly id: number; readonly voter: boolean }[];
}

export interface MemberStatus extends GroupStatus {
  readonly lastIndex: number;
  /** Empty unless this member is the leader. */
  readonly followers: readonly {
    readonly id: number;
    readonly matchIndex: number;
    readonly active: boolean;
  }[];
  /** `outbound`: this member has dialled the peer. `inbound`: the peer has dialled this member. */
  readonly peers: readonly {
    readonly id: number;
    readonly outbound: boolean;
    readonly inbound: boolean;
  }[];
}

/** This manager's Raft node. */
export interface RaftMember {
  readonly current: GroupStatus;
  status(): MemberStatus;
  transferLeadership(to?: number): Promise<void>;
}
