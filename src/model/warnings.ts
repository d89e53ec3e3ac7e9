/**
 * The warnings that may accompany exit code 0, each with the reason why the command has nevertheless succeeded.
 *
 * Anything else is an error: input that has no effect is refused, and a partial result fails. Every warning names its
 * row when it is created, and `test/model/warnings.test.ts` finds those that bypass this file.
 */

interface AllowedWarning {
  readonly about: string;
  readonly reason: string;
}

export const WARNINGS = {
  ignored_like_docker: {
    about: 'A compose key or flag that has no meaning in a swarm is ignored.',
    reason: 'Docker ignores it too, so files that work there must deploy.',
  },
  no_meaning: {
    about:
      'A setting cannot apply where it stands, such as a tmpfs size on a volume, or another key overrides it.',
    reason: 'It grants and protects nothing, and Docker deploys the file too.',
  },
  file_choice: {
    about: 'Of several files, documents or keys that say the same thing, one is used.',
    reason: 'Docker Compose makes the same choice, and the warning names it.',
  },
  ambiguous_value: {
    about: 'A valid value is easily misread, such as a schedule or a repository.',
    reason: 'It is obeyed as written.',
  },
  undeployable_file: {
    about: '`stack config` has printed a file that a deployment would refuse.',
    reason: 'The output is complete, and is how you find the mistake.',
  },
  nothing_to_change: {
    about: 'What a flag should remove is already absent, or an existing object keeps a setting.',
    reason: 'A script must be able to repeat its command.',
  },
  nothing_found: {
    about: 'A filter, a query or a fault has matched nothing.',
    reason: 'The empty result is complete. The object may have existed earlier, or appear later.',
  },
  not_there_yet: {
    about: 'A setting refers to a node, service, listener or login that does not exist yet.',
    reason: 'It applies once that exists, and grants nothing until then.',
  },
  explicit_risk: {
    about: 'A setting that you chose has a risk, such as `start-first` with a volume.',
    reason: 'An explicit setting is obeyed.',
  },
  protection_removed: {
    about: 'An update removes an access rule, a schedule or an import mark that the object had.',
    reason: 'The new spec says so, and is obeyed.',
  },
  protection_kept: {
    about: 'A rollback has kept a stricter access rule.',
    reason: 'A rollback never loosens access, and everything else was rolled back.',
  },
  data_location: {
    about: 'A service will not see some existing data, or keeps data where a replacement loses it.',
    reason: 'Nothing is deleted, and the setting may be intended.',
  },
  continues_later: {
    about:
      'A change waits for a cluster, a dependency or another deployment, or does not wait for one.',
    reason: 'It is stored, and the managers complete it. A command that waits reports the outcome.',
  },
  node_pending: {
    about:
      "A node is down or runs an older release, and gets the change when it returns; or an offline site's log is missing.",
    reason: 'Offline is a normal state. `shoal status` keeps reporting it.',
  },
  less_redundancy: {
    about: 'The result works, but on fewer nodes than it could, or does not survive a failure.',
    reason: 'Clients are served. `shoal status` keeps reporting it.',
  },
  limited_view: {
    about:
      'The answer is from a worker, from a manager without a quorum, or covers a shorter period.',
    reason: 'It is all that this node knows, and you need it during an outage.',
  },
  other_target: {
    about: 'The command has used another manager or swarm than the first that you named.',
    reason: 'It has done all of its work there.',
  },
  unpinned_image: {
    about: 'No registry has the image, so each node uses its own copy.',
    reason: 'Images that exist only on the nodes are valid, as in Docker.',
  },
  host_setup: {
    about:
      'A host lacks something that only some workloads need, or has a setting that limits them.',
    reason: 'The node works. `shoal doctor` keeps reporting it.',
  },
  backup_quality: {
    about: 'A backup was taken while its files changed, or apart from the rest of its cluster.',
    reason:
      'All of it was saved or restored, and only you know whether the program tolerates that.',
  },
  next_step: {
    about: 'You have something left to do, such as saving an unlock key or installing ssh keys.',
    reason: 'It is not part of what the command was asked for.',
  },
  cleanup_pending: {
    about: 'A temporary object could not be removed.',
    reason: 'It expires by itself.',
  },
  traffic_volume: {
    about: 'A benchmark will send a lot of traffic.',
    reason: 'That is its purpose, and a terminal asks first.',
  },
  scenario_limit: {
    about:
      'A game day did not measure something, or saw an anomaly that the scenario does not assert on.',
    reason: "The exit code follows the scenario's assertions.",
  },
  status_report: {
    about: '`docker info` and `agent --check` list problems of the node.',
    reason: 'Listing them is the result. `shoal status --check` fails on them.',
  },
} as const satisfies Record<string, AllowedWarning>;

/** `relayed` is for code that only shows a `Warning`, such as one of the agent. */
export type WarningKind = keyof typeof WARNINGS | 'relayed';

/** Receives a warning, and decides how to show it. */
export type Warn = (text: string, kind: WarningKind) => void;

/** The text of a warning that has named its kind, on its way to a client. */
export type Warning = string & { readonly isAllowed: true };

export function collectWarnings(
  texts: { readonly [Kind in WarningKind]?: readonly string[] },
  prefix = '',
): Warning[] {
  return Object.values(texts).flatMap((some) => some.map((text) => `${prefix}${text}` as Warning));
}

export const formatWarning = (text: string, _kind: WarningKind): string => `warning: ${text}`;

/** The form in which Docker's daemon and CLI show one. */
export const formatDockerWarning = (text: string, _kind: WarningKind): string => `WARNING: ${text}`;
