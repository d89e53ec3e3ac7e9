import { closeSync } from 'node:fs';
import { isErrno } from '../../../io/index.ts';
import { BpfMap, openMap } from '../../../kernel/io/bpf.ts';
import { encode, MAPS } from '../../../kernel/wire/layout.ts';
import type { FindDetour } from '../../offload.ts';

/** The map is opened anew for each look-up, so that no descriptor keeps it alive when the kernel path is removed. */
export const findDetour: FindDetour = (mapId, client, client_port, server_port) => {
  let fd: number;
  try {
    fd = openMap(mapId);
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'EPERM', 'EMFILE')) return undefined;
    throw error;
  }
  try {
    return new BpfMap(fd, MAPS.oversize_udp_flows)
      .get(encode('oversize_udp_flow', { client, client_port, server_port }))
      ?.readUInt32LE();
  } finally {
    closeSync(fd);
  }
};
