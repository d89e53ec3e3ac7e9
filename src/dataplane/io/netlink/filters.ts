import { encodeInstructions, type Instruction } from '../../wire/socket-filters.ts';
import {
  attribute,
  be16,
  decodeAttributes,
  NLM_F_CREATE,
  NLM_F_ECHO,
  netlinkText,
  RTM,
  readNetlinkText,
  u32,
} from './message.ts';
import { ignoring, type Netlink } from './socket.ts';

// linux/rtnetlink.h, linux/pkt_sched.h and linux/pkt_cls.h
const TCMSG_BYTES = 20;
const TCMSG_INFO_OFFSET = 16;
const TCA_KIND = 1;
const TCA_OPTIONS = 2;
const TCA_CHAIN = 11;
const TCA_BPF = { ACT: 1, OPS_LEN: 4, OPS: 5, FD: 6, NAME: 7, FLAGS: 8, ID: 11 };
const TCA_BPF_FLAG_ACT_DIRECT = 1;
const TCA_U32 = { SEL: 5, ACT: 7 };
const TC_U32_TERMINAL = 1;
const TCA_MIRRED_PARMS = 2;
const TCA_EGRESS_REDIR = 1;
const TCA_INGRESS_REDIR = 3;
const TCA_INGRESS_MIRROR = 4;
const TC_ACT_PIPE = 3;
const TC_ACT_STOLEN = 4;
const CLSACT = {
  handle: 0xffff_0000,
  parent: 0xffff_fff1,
  ingress: 0xffff_fff2,
  egress: 0xffff_fff3,
};
const ETH_P_ALL = be16(3).readUInt16LE();

/**
 * Priorities by rank. Ranks 0 and 1 are for Shoal's own links and for egress. At the ingress of the host's links ranks 2 and 3 come after all
 * other filters, so that shapers and policers see each packet first: tc puts a filter without a priority before them.
 */
const PRIORITIES = [21_320, 21_321, 65_534, 65_535];
/** `tcm_info` by rank: the priority and the protocol. */
const INFOS = PRIORITIES.map((priority) => priority * 0x1_0000 + ETH_P_ALL);
/**
 * tc numbers a filter one below the first that exists, which would take the place of rank 2 on a link with only rank 3.
 * So rank 3 comes with a filter before both, for a reserved EtherType that no packet has.
 */
const ANCHOR = { rank: 3, info: 65_533 * 0x1_0000 + 0xffff };
/** An empty chain with this number marks a qdisc that Shoal has added. No packet meets it, and it ends with the qdisc. */
const MARK_CHAIN = 21_320;
/** The link, its qdisc or the filter does not exist. */
const absent = ignoring('ENODEV', 'ENOENT', 'EINVAL');

type Hook = 'ingress' | 'egress';

/** A link has one of them. The older `ingress` has no egress hook: it puts the filters of all parents into one list. */
export type FilterQdisc = 'clsact' | 'ingress';

/** Names one of Shoal's filters of a link; they run in the order of their ranks. */
const filterOf = (
  index: number,
  rank = 0,
  hook: Hook = 'ingress',
  info = INFOS[rank] as number,
) => [u32(0, index, 1, CLSACT[hook], info), attribute(TCA_KIND, netlinkText('bpf'))];
const anchorOf = (index: number, hook: Hook) => filterOf(index, ANCHOR.rank, hook, ANCHOR.info);
const qdiscOf = (index: number) => u32(0, index, CLSACT.handle, CLSACT.parent, 0);
const markOf = (index: number) => [
  u32(0, index, 0, CLSACT.ingress, 0),
  attribute(TCA_CHAIN, u32(MARK_CHAIN)),
];

/** Returns the kind of the qdisc in a netlink message, if it is one for filters. */
export function decodeFilterQdisc(body: Buffer | undefined): FilterQdisc | undefined {
  const kind = readNetlinkText(decodeAttributes(body, TCMSG_BYTES).get(TCA_KIND));
  return kind === 'clsact' || kind === 'ingress' ? kind : undefined;
}

async function findQdisc(netlink: Netlink, index: number): Promise<FilterQdisc | undefined> {
  // Without the flag the kernel answers only to the multicast group.
  const request = { what: 'find a qdisc', type: RTM.GETQDISC, flags: NLM_F_ECHO };
  const [body] = await netlink.request({ ...request, parts: [qdiscOf(index)] }).catch(absent);
  return decodeFilterQdisc(body);
}

/**
 * Attaches an eBPF program to a link, or replaces it atomically. Other filters stay.
 *
 * @param kind The qdisc to add if the link has none.
 */
export async function setFilter(
  netlink: Netlink,
  index: number,
  program: number,
  rank = 0,
  hook: Hook = 'ingress',
  kind: FilterQdisc = 'clsact',
): Promise<void> {
  if (hook === 'egress' && (await findQdisc(netlink, index)) === 'ingress')
    throw new Error(
      `link ${index} has the qdisc ingress, which cannot filter outgoing packets: replace it with clsact`,
    );
  const parts = [qdiscOf(index), attribute(TCA_KIND, netlinkText(kind))];
  const qdisc = netlink
    .create(`add the qdisc ${kind} (module sch_ingress)`, RTM.NEWQDISC, parts)
    .then(
      () => true,
      (error) => void ignoring('EEXIST')(error),
    );
  const options = attribute(
    TCA_OPTIONS,
    attribute(TCA_BPF.FD, u32(program)),
    attribute(TCA_BPF.NAME, netlinkText('shoal')),
    attribute(TCA_BPF.FLAGS, u32(TCA_BPF_FLAG_ACT_DIRECT)),
  );
  const add = (name: readonly Buffer[]) =>
    netlink.change(
      'add a tc filter (module cls_bpf)',
      RTM.NEWTFILTER,
      [...name, options],
      NLM_F_CREATE,
    );
  // If another filter has the anchor's place, it serves as well.
  if (rank === ANCHOR.rank) add(anchorOf(index, hook)).catch(() => {});
  const filter = add(filterOf(index, rank, hook));
  // A failure of the qdisc is the cause of the filter's.
  await filter.finally(() => qdisc);
  if (rank === 0 && hook === 'ingress') return;
  if (await qdisc)
    // The filter works without the mark.
    await netlink.change('mark a qdisc', RTM.NEWCHAIN, markOf(index), NLM_F_CREATE).catch(() => {});
}

const encodeKind = (name: string) => attribute(TCA_KIND, netlinkText(name));

function encodeMirred(direction: number, to: number): Buffer {
  const verdict = direction === TCA_INGRESS_MIRROR ? TC_ACT_PIPE : TC_ACT_STOLEN;
  const mirred = attribute(TCA_MIRRED_PARMS, u32(0, 0, verdict, 0, 0, direction, to));
  return attribute(1, encodeKind('mirred'), attribute(TCA_OPTIONS, mirred));
}

/** Redirects run after the programs of ranks 0 and 1, so that injected faults apply first. */
const REDIRECT_PRIORITY = 30_000;
const redirectInfo = (rank: number) => (REDIRECT_PRIORITY + rank) * 0x1_0000 + ETH_P_ALL;
const redirectOf = (index: number, rank: number) =>
  filterOf(index, 0, 'ingress', redirectInfo(rank));

/**
 * Transmits on the link `to` the frames that arrive on `from` and match a classic BPF filter. Replaces a redirect of the
 * same rank atomically. If `to` is deleted, the frames are dropped.
 */
export function setRedirect(
  netlink: Netlink,
  from: number,
  rank: number,
  filter: readonly Instruction[],
  to: number,
): Promise<void> {
  return setMirred(netlink, from, rank, filter, encodeMirred(TCA_EGRESS_REDIR, to));
}

/** Makes the frames that arrive on `from` and match a filter arrive on `to` as well. Without `to`, that ends. */
export function setMirror(
  netlink: Netlink,
  from: number,
  rank: number,
  filter: readonly Instruction[],
  to: number | undefined,
): Promise<void> {
  if (to === undefined) return removeRedirect(netlink, from, rank);
  return setMirred(netlink, from, rank, filter, encodeMirred(TCA_INGRESS_MIRROR, to));
}

async function setMirred(
  netlink: Netlink,
  from: number,
  rank: number,
  filter: readonly Instruction[],
  action: Buffer,
): Promise<void> {
  await netlink
    .create('add the qdisc clsact (module sch_ingress)', RTM.NEWQDISC, [
      qdiscOf(from),
      encodeKind('clsact'),
    ])
    .catch(ignoring('EEXIST'));
  const options = attribute(
    TCA_OPTIONS,
    attribute(TCA_BPF.OPS_LEN, u32(filter.length).subarray(0, 2)),
    attribute(TCA_BPF.OPS, encodeInstructions(filter)),
    attribute(TCA_BPF.ACT, action),
  );
  const what = 'add a tc filter (modules cls_bpf and act_mirred)';
  await netlink.change(what, RTM.NEWTFILTER, [...redirectOf(from, rank), options], NLM_F_CREATE);
}

export async function hasRedirect(netlink: Netlink, index: number, rank: number): Promise<boolean> {
  return (await listInfos(netlink, index, 'ingress')).includes(redirectInfo(rank));
}

export async function removeRedirect(netlink: Netlink, index: number, rank: number): Promise<void> {
  await deleteFilter(netlink, redirectOf(index, rank));
}

/** Makes all packets that are sent on the new link `from` arrive on the link `to` instead. Needs no eBPF. */
export async function redirectToIngress(netlink: Netlink, from: number, to: number): Promise<void> {
  await netlink.create('add the qdisc clsact', RTM.NEWQDISC, [qdiscOf(from), encodeKind('clsact')]);
  // `struct tc_u32_sel` without keys matches every packet.
  const selector = attribute(TCA_U32.SEL, u32(TC_U32_TERMINAL, 0, 0, 0));
  const action = encodeMirred(TCA_INGRESS_REDIR, to);
  await netlink.create('add a tc filter', RTM.NEWTFILTER, [
    u32(0, from, 0, CLSACT.egress, INFOS[0] as number),
    encodeKind('u32'),
    attribute(TCA_OPTIONS, selector, attribute(TCA_U32.ACT, action)),
  ]);
}

/** The id of the program that `setFilter` attached, if any. */
export async function filterProgramId(
  netlink: Netlink,
  index: number,
  rank = 0,
  hook?: Hook,
): Promise<number | undefined> {
  const parts = filterOf(index, rank, hook);
  const request = { what: 'find a tc filter', type: RTM.GETTFILTER, parts };
  const [body] = await netlink.request(request).catch(absent);
  return decodeAttributes(decodeAttributes(body, TCMSG_BYTES).get(TCA_OPTIONS))
    .get(TCA_BPF.ID)
    ?.readUInt32LE();
}

async function listInfos(netlink: Netlink, index: number, hook: Hook): Promise<number[]> {
  const parts = [u32(0, index, 0, CLSACT[hook], 0)];
  const bodies = await netlink.dump('list tc filters', RTM.GETTFILTER, parts);
  return bodies.map((body) => body.readUInt32LE(TCMSG_INFO_OFFSET));
}

/** Returns whether another program has a filter at the link's ingress. It may keep packets from Shoal's programs. */
export async function hasForeignFilters(netlink: Netlink, index: number): Promise<boolean> {
  const infos = await listInfos(netlink, index, 'ingress');
  return infos.some((info) => info !== ANCHOR.info && !INFOS.includes(info));
}

/** @returns Whether it existed. */
function deleteFilter(netlink: Netlink, parts: readonly Buffer[]): Promise<boolean> {
  return netlink.change('delete a tc filter', RTM.DELTFILTER, parts).then(
    () => true,
    (error) => absent(error).length > 0,
  );
}

/** Also removes the qdisc, if Shoal has added it and no filter is left. */
export async function removeFilter(
  netlink: Netlink,
  index: number,
  rank = 0,
  hook: Hook = 'ingress',
): Promise<void> {
  if (hook === 'egress' && (await findQdisc(netlink, index)) !== 'clsact') return;
  if (rank === ANCHOR.rank) await deleteFilter(netlink, anchorOf(index, hook));
  if (!(await deleteFilter(netlink, filterOf(index, rank, hook)))) return;
  const marks = await netlink
    .request({ what: 'find a tc chain', type: RTM.GETCHAIN, parts: markOf(index) })
    .catch(absent);
  if (marks.length === 0) return;
  for (const other of ['ingress', 'egress'] as const)
    if ((await listInfos(netlink, index, other)).length > 0) return;
  await netlink.change('delete a qdisc', RTM.DELQDISC, [qdiscOf(index)]).catch(absent);
}
