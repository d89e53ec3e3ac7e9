import {
  attribute,
  be16,
  decodeAttributes,
  NLM_F_CREATE,
  NLM_F_EXCL,
  text,
  u32,
} from './message.js';
import { ignoring, type Netlink } from './socket.js';

// linux/rtnetlink.h, linux/pkt_sched.h and linux/pkt_cls.h
const RTM_NEWQDISC = 36;
const RTM_NEWTFILTER = 44;
const RTM_DELTFILTER = 45;
const RTM_GETTFILTER = 46;
const TCMSG_BYTES = 20;
const TCA_KIND = 1;
const TCA_OPTIONS = 2;
const TCA_BPF = { FD: 6, NAME: 7, FLAGS: 8, ID: 11 };
const TCA_BPF_FLAG_ACT_DIRECT = 1;
const CLSACT = {
  handle: 0xffff_0000,
  parent: 0xffff_fff1,
  ingress: 0xffff_fff2,
  egress: 0xffff_fff3,
};
const ETH_P_ALL = be16(3).readUInt16LE();

/** After the low numbers that operators choose, before those that tc assigns (49152 downwards). */
const PRIORITY = 21_320;
/** The link, its qdisc or the filter does not exist. */
const absent = ignoring('ENODEV', 'ENOENT', 'EINVAL');

type Hook = 'ingress' | 'egress';

/** Names one of Shoal's filters of a link; they run in the order of their ranks. */
const filterOf = (index: number, rank = 0, hook: Hook = 'ingress') => [
  u32(0, index, 1, CLSACT[hook], (PRIORITY + rank) * 0x1_0000 + ETH_P_ALL),
  attribute(TCA_KIND, text('bpf')),
];

/** Attaches an eBPF program to a link, or replaces it atomically. Other filters stay. */
export async function setFilter(
  netlink: Netlink,
  index: number,
  program: number,
  rank = 0,
  hook?: Hook,
): Promise<void> {
  const qdisc = netlink
    .request({
      what: 'add a clsact qdisc (module sch_ingress)',
      type: RTM_NEWQDISC,
      flags: NLM_F_CREATE | NLM_F_EXCL,
      parts: [u32(0, index, CLSACT.handle, CLSACT.parent, 0), attribute(TCA_KIND, text('clsact'))],
    })
    .catch(ignoring('EEXIST'));
  const options = attribute(
    TCA_OPTIONS,
    attribute(TCA_BPF.FD, u32(program)),
    attribute(TCA_BPF.NAME, text('shoal')),
    attribute(TCA_BPF.FLAGS, u32(TCA_BPF_FLAG_ACT_DIRECT)),
  );
  const filter = netlink.request({
    what: 'add a tc filter (module cls_bpf)',
    type: RTM_NEWTFILTER,
    flags: NLM_F_CREATE,
    parts: [...filterOf(index, rank, hook), options],
  });
  // A failure of the qdisc is the cause of the filter's.
  await filter.finally(() => qdisc);
}

/** The id of the program that `setFilter` attached, if any. */
export async function filterProgramId(
  netlink: Netlink,
  index: number,
): Promise<number | undefined> {
  const request = { what: 'find a tc filter', type: RTM_GETTFILTER, parts: filterOf(index) };
  const [body] = await netlink.request(request).catch(absent);
  return decodeAttributes(decodeAttributes(body, TCMSG_BYTES).get(TCA_OPTIONS))
    .get(TCA_BPF.ID)
    ?.readUInt32LE();
}

/** The qdisc stays, since others may use it. */
export async function removeFilter(
  netlink: Netlink,
  index: number,
  rank = 0,
  hook?: Hook,
): Promise<void> {
  await netlink
    .request({
      what: 'delete a tc filter',
      type: RTM_DELTFILTER,
      parts: filterOf(index, rank, hook),
    })
    .catch(absent);
}
