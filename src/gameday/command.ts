import type { ShoalCommand } from '../cli/command-tree.ts';
import { collect } from '../cli/flags.ts';

const HELP = `
The exit code is 1 if an assertion or a check fails. docs/reference/scenarios.md describes all keys.

A scenario is a YAML file. With 'compose' it runs in a temporary lab, and needs no swarm:
  compose: compose.yml
  variables:
    leader: { in: db, run: dbctl leader }
  writes: { in: db, run: "dbctl add {value}", read: { run: dbctl list } }
  steps:
    - fault: partition task:{leader}
      for: 20s
      checks:
        - { in: "{leader}", run: dbctl add 1, must: fail }
        - { in: db, side: other, run: dbctl add 2, within: 10s }
    - { fault: "stop task:{leader}", for: 20s }
    - { random: db, for: 2m }       # also seed, kinds, at-most
  expect: safe                      # no data or replica is lost, and each fault is felt

Without 'compose', run it on a manager, with allow-faults set on the nodes:
  load: { url: "http://{node}:8080/", service: web, via: "@all", rate: 50, timeout: 2s }
  steps:
    - wait: 3s
    - fault: loss 20% @worker      # as for 'shoal fault add'; faults: a list of several
      for: 30s                     # also after, flap, plane, one-way, paths, topology, seed
      run: docker service update --force web
      expect: [healed within 3s]
    - { each: "@managers", fault: "stop {node}", for: 1s }
  expect: [requests.success >= 99.9%]

Examples:
  shoal gameday --list
  shoal gameday partition.yaml --junit junit.xml
  shoal gameday leader-lost flapping-link --html report.html
  shoal gameday site-cut-off --set site=@zone=berlin --url "http://{node}:8080/" --service web
  shoal gameday --print slow-disk > mine.yaml`;

export function addGamedayCommand(program: ShoalCommand): void {
  program
    .command('gameday')
    .description('Run chaos test scenarios under load, and check assertions')
    .argument('[scenario...]', "files, names of shipped scenarios, or '-' for standard input")
    .acceptsDash('text-input', '<scenario>')
    .option('--list', 'list the shipped scenarios')
    .option('--print', 'print the scenario and exit')
    .option('--check', 'check the scenario against its compose file or the swarm, and exit')
    .option('--set <name=value>', 'set a variable of the scenario (repeatable)', collect)
    .option(
      '--url <url>',
      'request this URL instead of a service made for the run; {node} is the address of each node',
    )
    .option(
      '--service <name>',
      "watch this service's tasks, and without --url request its published port",
    )
    .option('--short', 'shorten each fault to 2s')
    .option('--details', 'print all tables instead of the summary')
    .option('--html <file>', "write a report with plots to a file, or '-' for standard output")
    .option('--markdown <file>', "write a report in Markdown to a file, or '-' for standard output")
    .option('--junit <file>', "write JUnit XML to a file, or '-' for standard output")
    .option(
      '--history <file>',
      "write all writes and reads in Jepsen's format to a file, or '-' for standard output",
    )
    .acceptsDash('text-output', '--html', '--markdown', '--junit', '--history')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .agentAction(async (names, flags) => (await import('./gameday.ts')).runGameday(names, flags));
}
