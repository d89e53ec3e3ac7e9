import { API_VERSION_COMMON, HOP_HEADER, type Upstream } from '../../api/index.ts';

/** The API of another node. @param connect Opens a tunnel to it. */
export function peerUpstream(
  nodeId: string,
  prefix: string,
  connect: Upstream['connect'],
): Upstream {
  return {
    name: `node ${nodeId}`,
    nodeId,
    prefix,
    // The node lowers the version further if its engine requires that.
    apiVersion: API_VERSION_COMMON,
    headers: { [HOP_HEADER]: '1' },
    connect,
  };
}
