import { canonicalAddress } from '../../base/ip-address.ts';
import { printable } from '../../base/printable.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { usage } from '../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../cli/flags.ts';
import { formatTable, printJson } from '../../cli/output.ts';
import { type AddressOverview, listWords } from '../../health/problems/index.ts';

export function formatAddresses(addresses: readonly AddressOverview[]): string {
  return formatTable(
    ['ADDRESS', 'MODE', 'SERVICES', 'HOLDER', 'STANDBY', 'FINISHING'],
    addresses.map(
      ({ address, mode, services, networks = [], holders, standbys, formerHolders }) => [
        address,
        mode,
        listWords([...services, ...networks.map((name) => `network:${name}`)]),
        listWords(holders) || 'none',
        listWords(standbys),
        listWords(formerHolders),
      ],
    ),
  );
}

/** @param wanted An address in any spelling, or the name of a service. @throws CliError CLI_USAGE */
export function selectFloatingAddresses(
  all: readonly AddressOverview[],
  wanted: string | undefined,
) {
  if (wanted === undefined) return all;
  const found = all.filter(
    ({ address, services }) => address === canonicalAddress(wanted) || services.includes(wanted),
  );
  if (found.length > 0) return found;
  throw usage(
    `'${printable(wanted)}' is neither a floating address nor a service with one: see 'shoal address ls'`,
  );
}

export function addAddressCommands(program: ShoalCommand): void {
  program
    .command('address')
    .description('Inspect the floating addresses of services')
    .command('ls')
    .alias('list')
    .description('List the floating addresses and the nodes that hold them')
    .argument('[address]', 'list only this address, or those of this service')
    .option('-q, --quiet', 'print only the names of the holders')
    .option('--json', 'print JSON')
    .notes(`The label shoal.address gives a service a floating address. A node under FINISHING has handed
the address over, and still carries its open connections. A worker lists only itself as a standby.`)
    .examples(
      'shoal service update --label-add shoal.address=192.0.2.10 web',
      'shoal address ls',
      'shoal address ls --quiet 192.0.2.10',
    )
    .agentAction(async (wanted: string | undefined, flags: SocketFlags<'quiet' | 'json'>) => {
      const {
        addresses: all = [],
        state,
        problems,
      } = await new SwarmApi(createAgentClient(flags)).overview();
      if (state !== 'active')
        throw usage(
          `this node is not active in a swarm: ${problems[0]?.remedy ?? "see 'shoal status'"}`,
        );
      const addresses = selectFloatingAddresses(all, wanted);
      if (flags.json) printJson(addresses);
      else if (!flags.quiet) console.log(formatAddresses(addresses));
      else
        for (const name of new Set(addresses.flatMap(({ holders }) => holders)))
          console.log(printable(name));
    });
}
