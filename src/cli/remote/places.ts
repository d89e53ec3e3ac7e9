// This file keeps a command that is meant for a node from acting on the machine where it is typed.

import { existsSync } from 'node:fs';
import type { Command } from 'commander';
import {
  type AgentEndpoint,
  chooseAddress,
  hasShoalVariable,
  isNodeMachine,
  parseAgentAddress,
  splitManagerList,
} from '../client/address.ts';
import { knownSwarmsPath } from '../client/known-swarms.ts';
import { LAB_DIR_VARIABLE } from '../client/lab-shell.ts';
import { formatSshLine } from '../client/ssh-words.ts';
import { pathOf } from '../command-tree.ts';
import { usage } from '../error.ts';
import { guardLabShell } from './lab-guard.ts';

export type CommandPlace =
  /** The command only calls the agent's API, and its files are the user's. */
  | 'any'
  /** The command shares namespaces, process ids or files with its agent. */
  | 'beside-agent'
  /** The command changes or serves this host's own installation. */
  | 'node'
  /** The command uses no agent of a swarm. */
  | 'here';

/** A command has the place of its nearest entry. Without one, it works anywhere if it has `--socket`, and else only here. */
const PLACES: Readonly<Record<string, CommandPlace>> = {
  'shoal run': 'beside-agent',
  'shoal network attach': 'beside-agent',
  'shoal network detach': 'beside-agent',
  'shoal swarm manage': 'beside-agent',
  'shoal agent': 'node',
  'shoal install': 'node',
  'shoal uninstall': 'node',
  'shoal shutdown': 'node',
  'shoal dial-stdio': 'here',
};

/** These commands change the one node that gets them, so no manager is chosen for them. */
const OF_ONE_NODE = new Set([
  ...['init', 'join', 'leave', 'unlock'].map((verb) => `shoal swarm ${verb}`),
  ...['shoal recover', 'shoal reload', 'shoal snapshot restore'],
]);
const CHANGE_ROLES = new Set(
  ['promote', 'demote', 'update', 'rm'].map((verb) => `shoal node ${verb}`),
);

/** Loads the code for remembered swarms if this user has any. */
const loadDefaultSwarm = () =>
  existsSync(knownSwarmsPath()) ? import('./default-swarm.ts') : undefined;

/** If `address` lists several managers, returns one that responds. */
async function chooseListed(address: string, path: string, isQuiet = false) {
  const managers = splitManagerList(address)?.map((url) => ({ nodeId: '', url }));
  if (managers === undefined) return undefined;
  if (OF_ONE_NODE.has(path)) throw usage(`'${path}' acts on one node: name only that one with -H`);
  return (await import('./default-swarm.ts')).chooseManager({ managers }, isQuiet);
}

/** @throws CliError CLI_USAGE if this node would ignore a DOCKER_CONTEXT that may name another swarm. */
async function guardNodeContext(env: NodeJS.ProcessEnv): Promise<void> {
  const name = env['DOCKER_CONTEXT']?.trim();
  if (name && !hasShoalVariable(env) && !env['DOCKER_HOST']?.trim() && isNodeMachine())
    await (await import('./docker-setting.ts')).checkIgnoredContext(name);
}

/** Returns a manager from the environment's list or of the remembered swarm, if that is the one to use. @param path The command's words. */
export async function findDefaultAgent(path: string, isQuiet = false): Promise<string | undefined> {
  const { SHOAL_SOCKET, SHOAL_HOST = '' } = process.env;
  const listed = await chooseListed(SHOAL_SOCKET || SHOAL_HOST, path, isQuiet);
  if (listed !== undefined) return listed;
  if (!isQuiet) await guardNodeContext(process.env);
  const loaded = await loadDefaultSwarm();
  const swarm = await loaded?.findDefaultSwarm(isQuiet);
  if (swarm === undefined) return undefined;
  if (!OF_ONE_NODE.has(path)) return loaded?.chooseManager(swarm, isQuiet);
  const example = path.replace('shoal', `shoal -H ${swarm.managers[0]?.url}`);
  throw usage(`'${path}' acts on one node: name it, as in '${example}'`);
}

/** Lets the remembered swarms follow a command that has changed the role of a node. */
export async function followRoles(command: Command): Promise<void> {
  if (!CHANGE_ROLES.has(pathOf(command))) return;
  const address = chooseAddress(command.getOptionValue('socket'), process.env);
  await (await loadDefaultSwarm())?.refreshManagers(address);
}

const hasSocketFlag = ({ options }: Command) => options.some(({ long }) => long === '--socket');

export const placeOf = (command: Command): CommandPlace =>
  PLACES[pathOf(command)] ?? (hasSocketFlag(command) ? 'any' : 'here');

/** These commands use namespaces, systemd or the native parts. */
function needsLinux(command: Command): boolean {
  const place = placeOf(command);
  return place === 'here' ? /^shoal (?:lab|bench) /.test(pathOf(command)) : place !== 'any';
}

/**
 * Gives the command the agent that `--host` or `--context` has named, or the remembered one. Refuses if it cannot act there.
 *
 * @param words The command line without those flags.
 * @throws CliError CLI_USAGE
 */
export async function checkPlace(
  command: Command,
  address: string | undefined,
  words: readonly string[],
): Promise<void> {
  const [path, place, { env }] = [pathOf(command), placeOf(command), process];
  const socket: string | undefined = command.getOptionValue('socket');
  if (address !== undefined) {
    if (place === 'here' && needsLinux(command))
      throw usage(`'${path}' acts only on this machine: omit --host and --context`);
    if (socket !== undefined) throw usage('pass only one of --socket, --host and --context');
    if (place !== 'here') command.setOptionValue('socket', address);
  }
  const listed = place === 'any' && (await chooseListed(address ?? socket ?? '', path));
  if (listed) command.setOptionValue('socket', listed);
  // The commands that set up hosts find their swarm themselves.
  const setsUpHosts = / node (?:add|upgrade)$/.test(path);
  // Only its scenarios tell whether a game day may contact a swarm, so it also finds its own.
  const usesAgent = ['any', 'beside-agent'].includes(place) && path !== 'shoal gameday';
  if (usesAgent && command.optsWithGlobals()['socket'] === undefined) {
    guardLabShell(path, setsUpHosts, env);
    if (setsUpHosts) await guardNodeContext(env);
    // A snapshot can be read without the remembered swarm, which may be lost.
    const needsNoSwarm = setsUpHosts || path === 'shoal snapshot inspect';
    const remembered =
      needsNoSwarm && !hasShoalVariable(env) ? undefined : await findDefaultAgent(path);
    if (remembered !== undefined) return checkPlace(command, remembered, words);
  }
  if (place === 'node' && path !== 'shoal agent' && env[LAB_DIR_VARIABLE])
    guardLabShell(path, true, env);
  // Docker's settings say nothing about which host to install on.
  const isNamed = !socket && Boolean(address || env['SHOAL_SOCKET'] || env['SHOAL_HOST']);
  if (place === 'beside-agent' || (place === 'node' && isNamed)) {
    const endpoint = parseAgentAddress(chooseAddress(address ?? socket, env), env);
    if (endpoint.kind !== 'unix')
      throw usage(`'${path}' works only on the node itself: ${adviseLogin(endpoint, words)}`);
  }
  if (process.platform !== 'linux' && needsLinux(command))
    throw usage(`'${path}' needs Linux: run it on a node, or set up one with 'shoal node add'`);
  // The npm package installs on any system, for its client.
  if (path === 'shoal agent' || path === 'shoal install')
    await import('../../base/io/ffi.ts').catch(() => {
      throw usage(
        `this package has no agent for ${process.arch} with this C library: install Shoal from source`,
      );
    });
}

function adviseLogin(endpoint: Exclude<AgentEndpoint, { kind: 'unix' }>, words: readonly string[]) {
  const destination =
    endpoint.kind === 'ssh'
      ? endpoint.destination
      : { user: undefined, host: endpoint.host, port: undefined };
  const isUrl = (word = '') => /^(?:--socket=)?\w+:\/\//.test(word);
  const kept = words.filter(
    (word, at) =>
      !(word === '--socket' && isUrl(words[at + 1])) &&
      !(isUrl(word) && (word.startsWith('--') || words[at - 1] === '--socket')),
  );
  const sudo = destination.user === 'root' ? [] : ['sudo'];
  return `run: ${formatSshLine(destination, [...sudo, 'shoal', ...kept]).replace('ssh', 'ssh -t')}`;
}
