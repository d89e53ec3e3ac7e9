import { type Signer, signerOf, type Verifier, verifierOf } from '../../base/io/ed25519.ts';
import { type NodeEntry, publicKeyOfPeer } from '../../control/index.ts';
import type { RecordAuthenticator } from '../../gossip/index.ts';

type Node = Pick<NodeEntry, 'id' | 'peerId'>;

/** Signs this node's gossip records, and verifies those of the others with the keys that the managers list. */
export class RecordKeys implements RecordAuthenticator {
  readonly sign: Signer;
  readonly isRequired: RecordAuthenticator['isRequired'];
  readonly onForged: RecordAuthenticator['onForged'];
  readonly #verifiers = new WeakMap<Node, Verifier>();
  #nodes: ReadonlyMap<string, Node> = new Map();

  constructor(seed: Uint8Array, policy: Pick<RecordAuthenticator, 'isRequired' | 'onForged'>) {
    this.sign = signerOf(seed);
    this.isRequired = policy.isRequired;
    this.onForged = policy.onForged;
  }

  setNodes(nodes: readonly Node[]): void {
    this.#nodes = new Map(nodes.map((node) => [node.id, node]));
  }

  verify(owner: string, statement: Uint8Array, signature: Uint8Array): boolean {
    const node = this.#nodes.get(owner);
    if (node === undefined) return false;
    const verify = this.#verifiers.getOrInsertComputed(node, () =>
      verifierOf(publicKeyOfPeer(node.peerId)),
    );
    return verify(statement, signature);
  }
}
