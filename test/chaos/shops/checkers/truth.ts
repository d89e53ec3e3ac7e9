/** What `status`, `--wait` and the history say is running is what answers the clients. */
import { formatTime } from '../../life/checkers.ts';
import { NODES, type NodeName, PROBES } from '../names.ts';
import {
  type Claim,
  type Finding,
  type Observations,
  overlaps,
  requestsOf,
} from '../observations.ts';
import { listExcuses } from './outages.ts';

const isDuring = (claim: Claim, { fromMs }: { fromMs: number }) =>
  fromMs >= claim.fromMs && fromMs <= claim.untilMs;

/** Returns the version with which a node has answered, unless that changed while the report was made. */
function findVersion(seen: Observations, claim: Claim, node: NodeName): string | undefined {
  const versions = seen.requests
    .filter((one) => one.service === claim.service && isDuring(claim, one))
    .flatMap(({ answer }) => (answer?.node === node ? [answer.version] : []));
  return new Set(versions).size === 1 ? versions[0] : undefined;
}

function compareVersion(seen: Observations, claim: Claim, node: NodeName): string[] {
  const version = findVersion(seen, claim, node);
  if (version === undefined) return [];
  const { runs, withdrawn, exceptions, behind = [] } = claim;
  // The managers cannot know that a node has finished its update while it is cut off.
  const isCutOff = seen.disturbances.some(
    (one) => one.kind === 'link' && one.node === node && overlaps(one, claim),
  );
  if (behind.includes(node) && version === runs && !isCutOff)
    return [`${node} is behind, but it answers with ${version}`];
  if (exceptions.includes(node)) return [];
  if (runs !== undefined && version !== runs)
    return [`${runs} runs, and does not name ${node}, which answers with ${version}`];
  if (version === withdrawn)
    return [`${version} was rolled back, and does not name ${node}, which answers with it`];
  return [];
}

function findUnserved(seen: Observations, claim: Claim): string[] {
  if (!claim.isServed) return [];
  return PROBES.filter(({ service }) => service === claim.service)
    .filter(({ via }) => !claim.exceptions.includes(via))
    .filter((probe) => !listExcuses(seen, probe).some((excuse) => overlaps(excuse, claim)))
    .filter((probe) => {
      const requests = requestsOf(seen, probe).filter((one) => isDuring(claim, one));
      return requests.length > 0 && requests.every(({ answer }) => answer === undefined);
    })
    .map(({ via }) => `all is well, but the clients on ${via} get no answer`);
}

export function checkClaim(seen: Observations, claim: Claim): Finding[] {
  const wrong = NODES.flatMap((node) => compareVersion(seen, claim, node));
  return [...wrong, ...findUnserved(seen, claim)].map((text) => ({
    checker: 'truth',
    text: `at ${formatTime(claim.fromMs)}, ${claim.source} says of ${claim.service} that ${text}`,
  }));
}

export const checkTruth = (seen: Observations): Finding[] =>
  seen.claims.flatMap((claim) => checkClaim(seen, claim));
