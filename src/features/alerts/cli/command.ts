import { type Command, Option } from 'commander';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { createAgentClient } from '../../../cli/flags.ts';
import { ALERT_SEVERITIES, DEFAULT_SETTINGS, FORMATS } from '../../../model/alerts/settings.ts';
import { formatSettings, listAlerts } from './list.ts';
import { readSettings, type SetupFlags } from './settings.ts';
import { testAlerts } from './test.ts';

export function addAlertCommands(program: ShoalCommand): void {
  const alert = program
    .command('alert')
    .description('Send alerts about persistent problems to a webhook');
  const { format, severity, afterMs } = DEFAULT_SETTINGS;
  alert
    .command('setup')
    .description('Configure the webhook and the heartbeat')
    .option('--webhook-file <file>', "file with the webhook's URL, or '-' for standard input")
    .addOption(
      new Option('--format <format>', `message format (initially ${format})`).choices(FORMATS),
    )
    .option(
      '--heartbeat-file <file>',
      "file with a URL to request every minute, or '-' for standard input",
    )
    .option(
      '--after <duration>',
      `how long a problem must persist before an alert is sent (initially ${afterMs / 60_000}m)`,
    )
    .addOption(
      new Option(
        '--severity <severity>',
        `lowest severity to send (initially ${severity})`,
      ).choices(ALERT_SEVERITIES),
    )
    .option('--name <name>', "the swarm's name in messages (initially its id)")
    .acceptsDash('text-input', '--webhook-file', '--heartbeat-file')
    .notes('The URLs are secrets, so they are read from files. Omitted settings keep their values.')
    .examples(
      'shoal alert setup --webhook-file slack.url --format slack --name shop',
      'shoal alert setup --heartbeat-file heartbeat.url',
      'shoal alert setup --after 5m --severity failure',
    )
    .agentAction(async function (this: Command) {
      const settings = readSettings(this.opts<SetupFlags>());
      const status = await createAgentClient(this.opts()).call(
        'POST',
        '/shoal/v1/alerts',
        settings,
      );
      process.stdout.write(`${formatSettings(status)}\nCheck delivery with 'shoal alert test'.\n`);
    });
  alert
    .command('test')
    .description('Send a test message and a heartbeat from each manager')
    .examples('shoal alert test')
    .agentAction(function (this: Command) {
      return testAlerts(createAgentClient(this.opts()));
    });
  alert
    .command('ls')
    .alias('list')
    .description('Show the settings and the unresolved alerts')
    .option('--json', 'print JSON')
    .examples('shoal alert ls')
    .agentAction(function (this: Command) {
      return listAlerts(createAgentClient(this.opts()), this.opts());
    });
  alert
    .command('disable')
    .description('Stop alerts and heartbeats, and forget their URLs')
    .examples('shoal alert disable')
    .agentAction(async function (this: Command) {
      await createAgentClient(this.opts()).call('DELETE', '/shoal/v1/alerts');
      process.stdout.write('Alerts and heartbeats are disabled.\n');
    });
}
