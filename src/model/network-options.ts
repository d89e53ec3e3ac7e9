/** The driver options of an overlay network. Unknown ones are stored and ignored, as in Docker, but produce a warning. */
import { nearestWord } from '../base/nearest-word.ts';
import { DSCP_OPTION } from './dscp.ts';
import { readEncryption } from './encryption.ts';
import { quote } from './label-problems.ts';
import { isLabelName } from './labels.ts';
import { MULTICAST_OPTION } from './multicast-limit.ts';
import type { NetworkObject } from './swarm-model.ts';

export const OPTION_MTU = 'com.docker.network.driver.mtu';
export const OPTION_VNI_LIST = 'com.docker.network.driver.overlay.vxlanid_list';
export const OPTION_ENCRYPTED = 'encrypted';

const OPTIONS = [OPTION_ENCRYPTED, OPTION_MTU, OPTION_VNI_LIST, MULTICAST_OPTION, DSCP_OPTION];
/** Comparing a key with the known names is slow, so only this many unknown options are examined. */
const EXAMINED_MAX = 16;

const lastPart = (key: string) => key.slice(key.lastIndexOf('.') + 1);

/** Prefixes are ignored: users omit them, and Docker's long ones make unrelated options look alike. */
function findMeantOption(key: string): string | undefined {
  if (/crypt|secure|ipsec/i.test(key)) return OPTION_ENCRYPTED;
  const nearest = nearestWord(lastPart(key), OPTIONS.map(lastPart));
  return OPTIONS.find((option) => lastPart(option) === nearest);
}

const listUnknown = ({ spec }: NetworkObject) =>
  Object.keys(spec.driverOptions).filter((key) => !OPTIONS.includes(key));

/** Returns the unknown option that was probably meant to encrypt this network, unless it is encrypted anyway. */
export function findMisspelledEncryption(network: NetworkObject): string | undefined {
  if (readEncryption(network) !== 'off' || OPTION_ENCRYPTED in network.spec.driverOptions)
    return undefined;
  return listUnknown(network)
    .slice(0, EXAMINED_MAX)
    .find((key) => findMeantOption(key) === OPTION_ENCRYPTED);
}

function suggest(key: string): string {
  if (isLabelName(key)) return "it is a label, so set it with '--label' or under 'labels'";
  const meant = findMeantOption(key);
  return meant === undefined ? 'omit it' : `did you mean ${meant}?`;
}

/** Returns a sentence for each unknown option, up to a limit. */
export function optionWarnings(network: NetworkObject): string[] {
  const unknown = listUnknown(network);
  const misspelled = findMisspelledEncryption(network);
  const warnings = unknown
    .slice(0, EXAMINED_MAX)
    .map((key) =>
      key === misspelled
        ? `option ${quote(key)} is unknown, so the network is NOT encrypted: did you mean ${OPTION_ENCRYPTED}? To encrypt it now, run 'shoal swarm update --encrypt-network ${network.spec.name}'`
        : `option ${quote(key)} is unknown and has no effect: ${suggest(key)}`,
    );
  const omitted = unknown.length - warnings.length;
  return omitted === 0 ? warnings : [...warnings, `further options without effect: ${omitted}`];
}

/** @param effectiveBytes The MTU of the network's interfaces on this node. Other nodes may have other underlays. */
export function mtuWarnings(
  { mtuBytes }: NetworkObject,
  effectiveBytes: number | undefined,
): string[] {
  if (mtuBytes === undefined || effectiveBytes === undefined || effectiveBytes >= mtuBytes)
    return [];
  return [
    `MTU ${mtuBytes} does not fit this node's underlay, so interfaces here get ${effectiveBytes}: omit the option ${OPTION_MTU}, or raise the MTU of the links between the nodes and restart their agents`,
  ];
}
