import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { parse } from 'yaml';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, run } from './support/process.ts';

const skip = skipUnless('lab', 'promtool', 'docker', 'python3');
const ALERTS = join(packageRoot(), 'packaging/monitoring/alerts.yml');
const DASHBOARD = join(packageRoot(), 'packaging/monitoring/dashboard.json');

/** The one series of a healthy agent that is changed to make each alert fire, and its values by minute. */
const FAULTS: Readonly<Record<string, readonly [RegExp, string]>> = {
  ShoalFailure: [/^shoal_problems.*"failure"/, '1x20'],
  ShoalWarning: [/^shoal_problems.*"warning"/, '1x20'],
  ShoalAgentDown: [/^up\{/, '0x20'],
  ShoalFrequentElections: [/^shoal_raft_term/, '1+1x20'],
  ShoalOverlayDrops: [/^shoal_overlay_drops_total.*"mtu_exceeded"/, '0+6000x20'],
  ShoalChangesUnconfirmed: [/^shoal_acknowledgements_expired_total/, '0+1x20'],
  ShoalNoLeader: [/^swarm_manager_leader/, '0x20'],
  ShoalManagerUnreachable: [/^shoal_manager_connected/, '0x20'],
  ShoalNodesDown: [/^swarm_manager_nodes.*"down"/, '1x20'],
  ShoalStateDiffers: [/^shoal_raft_state_differences/, '1x20'],
  ShoalDiskFull: [/^shoal_raft_read_only/, '1x20'],
  ShoalDiskSlow: [/"flush_ms_p50"/, '250x20'],
  ShoalCertificateNotRenewed: [/^shoal_certificate_remaining_ratio/, '0.1x20'],
  ShoalHostCertificateExpires: [/^shoal_host_certificate_expiry/, '600x20'],
  ShoalKernelPathOff: [/driver="kernel"/, '1 stale'],
  ShoalPathBlocked: [/cause="port_blocked"/, '1x20'],
  ShoalPathLoss: [/^shoal_path_loss_ratio/, '0.2x20'],
  ShoalPortClosed: [/^shoal_ingress_port_open/, '0x20'],
  ShoalNoReadyTask: [/^shoal_ingress_backends.*"ready"/, '0x20'],
  ShoalConnectsFailing: [/^shoal_ingress_connects_total.*"failed"/, '0+60x20'],
  ShoalFlowLimit: [/^shoal_ingress_flows_total.*"limit"/, '0+1x20'],
};

/** Returns a scrape as constant series. problems.test.ts has real problems, and those of a busy machine are left out. */
function seriesOf(scrape: string) {
  const absent = ['failure', 'warning'].map(
    (severity) => `shoal_problems{scope="swarm",code="disk_full",severity="${severity}"} _`,
  );
  absent.push(
    'shoal_data_path_driver{driver="kernel"} _',
    'shoal_path_changed_timestamp_seconds{cause="port_blocked"} _',
    'shoal_host_certificate_start_timestamp_seconds{host="shop.test"} 0',
    'shoal_host_certificate_expiry_timestamp_seconds{host="shop.test"} 7776000',
  );
  const lines = [scrape.replace(/^shoal_problems\{.*/gm, ''), 'up 1', ...absent].join('\n');
  return [...lines.matchAll(/^((?:shoal|swarm|process|up)\w*)(?:\{(.*)\})? (\S+)$/gm)].map(
    ([line, name, labels = '', value]) => ({
      series: `${name}{job="shoal",instance="node1",${labels}}`,
      values: `${/flush_ms|loss/.test(line) ? 0 : value}x20`,
    }),
  );
}

/** Expects one sample of value 1 with these labels, or none. */
const expect = (expr: string, labels?: string) => ({
  expr,
  eval_time: '20m',
  exp_samples: labels === undefined ? [] : [{ labels, value: 1 }],
});

t.test('alerts and dashboard work on the metrics of a real agent', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2, driver: 'portable' });
  await lab.dockerMust(
    'node1',
    ...'service create -d --mode global --name web -p 8080:80 host python3 -m http.server 80'.split(
      ' ',
    ),
  );
  const healthy = await until('the tasks are ready', 2 * EVENT_TIMEOUT_MS, async () => {
    const scrape = String(await lab.call('node1', 'GET', '/shoal/v1/metrics'));
    return (
      [
        /^shoal_path_mtu_bytes/m,
        /^shoal_cipher_backend\{cipher="aes-256-gcm",backend="evp"\} 1/m,
        /cause="none"/,
        /backends.*"ready"\} 2/,
        /tasks.*"running"\} 1/,
      ].every((pattern) => pattern.test(scrape)) && seriesOf(scrape)
    );
  });
  const faulty = ([pattern, values]: readonly [RegExp, string]) =>
    healthy.map((one) => (pattern.test(one.series) ? { ...one, values } : one));

  const { groups } = parse(readFileSync(ALERTS, 'utf8')) as {
    groups: { rules: { alert: string }[] }[];
  };
  t.strictSame(
    groups.flatMap(({ rules }) => rules.map(({ alert }) => alert)).sort(),
    Object.keys(FAULTS).sort(),
  );
  const { panels } = JSON.parse(readFileSync(DASHBOARD, 'utf8')) as {
    panels: { targets?: { expr: string }[] }[];
  };
  const queries = panels
    .flatMap(({ targets = [] }) => targets)
    .map(({ expr }) =>
      expr
        .replaceAll('$job', 'shoal')
        .replaceAll('$instance', '.*')
        .replaceAll('$__rate_interval', '5m'),
    );
  t.ok(queries.length > 10);

  const tests = [
    { input_series: healthy, promql_expr_test: [expect('ALERTS')] },
    ...Object.entries(FAULTS).map(([alert, fault]) => ({
      input_series: faulty(fault),
      promql_expr_test: [
        expect('group by (alertname) (ALERTS{alertstate="firing"})', `{alertname="${alert}"}`),
      ],
    })),
    // A worker's list counts only while no manager is scraped.
    ...[healthy, []].map((others) => ({
      input_series: [
        ...others,
        {
          series: 'shoal_problems{job="shoal",scope="node",code="no_manager",severity="failure"}',
          values: '1x20',
        },
      ],
      promql_expr_test: [
        expect('group by (code) (ALERTS)', others.length > 0 ? undefined : '{code="no_manager"}'),
      ],
    })),
    // Every panel has data.
    {
      input_series: faulty(FAULTS['ShoalOverlayDrops']!),
      promql_expr_test: queries.map((query) => expect(`group(${query})`, '{}')),
    },
  ];
  const file = join(scratch(t), 'tests.yml');
  writeFileSync(
    file,
    JSON.stringify({
      rule_files: [ALERTS],
      tests: tests.map((test) => ({ interval: '1m', ...test })),
    }),
  );
  for (const args of [
    ['check', 'rules', ALERTS],
    ['test', 'rules', file],
  ]) {
    const { code, stdout, stderr } = await run(['promtool', ...args], { timeoutMs: 120_000 });
    t.equal(code, 0, `promtool ${args[0]}`, { stdout, stderr });
  }
});
