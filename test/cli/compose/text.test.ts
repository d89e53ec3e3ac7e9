import t from 'tap';
import { formatCompose } from '../../../src/cli/compose/load.ts';
import { loadProject, web } from './project.ts';

const SPELLINGS = [
  ...['01067', '0012', '089', '00', '1.10', '1.0', '1.', '.5', '-0', '+4930123', '1e3', '12E45'],
  ...['0x1F', '0o17', '.inf', '.NaN', '9007199254740993', '0.1234567890123456789', '1_000'],
  ...['True', 'FALSE', 'no', '22:22', '2027-01-09', '7', 'true'],
];

t.test('an unquoted scalar keeps its spelling wherever text is expected', async (t) => {
  for (const text of SPELLINGS) {
    const pair = `{replicas: ${text}, ${text}: v}`;
    const files = {
      'compose.yml': `
include: [part.yml]
x-value: &value ${text}
x-base: &base {labels: ${pair}}
services:
  web:
    <<: *base
    extends: {file: base.yml, service: base}
    build: {args: ${pair}, target: *value, tags: [*value]}
    command: [echo, *value]
    user: *value
    logging: {options: ${pair}}
    deploy: {labels: ${pair}}
volumes: {data: {driver_opts: ${pair}}}`,
      'override.yml': `services: {web: {sysctls: ${pair}}}`,
      'base.yml': `services: {base: {environment: ${pair}}}`,
      'part.yml': `networks: {net: {driver_opts: ${pair}}}`,
    };
    const first = loadProject(t, files).file;
    const printed = loadProject(t, { 'compose.yml': formatCompose(first, true) }).file;
    const both = { replicas: text, [text]: 'v' };
    const service = {
      ...{ labels: both, environment: both, sysctls: both, command: ['echo', text], user: text },
      ...{ logging: { options: both }, deploy: { labels: both } },
      build: { args: both, target: text, tags: [text] },
    };
    for (const file of [first, printed])
      t.hasStrict(
        file,
        {
          services: { web: service },
          volumes: { data: { driver_opts: both } },
          networks: { net: { driver_opts: both } },
        },
        text,
      );
  }
});

t.test('numbers and flags are read as YAML reads them', async (t) => {
  const keys = `environment: {MODE: &mode 0440}, secrets: [{source: s, mode: *mode}], read_only: True,
    restart: False, oom_score_adj: +500, mem_limit: 1e9, ulimits: {nofile: {soft: 0x10, hard: 1e6}},
    volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 0o1777}}],
    deploy: {replicas: 2.0, resources: {limits: {cpus: 0.50}}}`;
  t.hasStrict(loadProject(t, { 'compose.yml': web(keys) }).file.services['web'], {
    environment: { MODE: '0440' },
    secrets: [{ mode: 0o440 }],
    read_only: true,
    restart: 'false',
    oom_score_adj: 500,
    mem_limit: '1000000000',
    ulimits: { nofile: { soft: 16, hard: 1_000_000 } },
    volumes: [{ tmpfs: { mode: 0o1777 } }],
    deploy: { replicas: 2, resources: { limits: { cpus: 0.5 } } },
  });
  for (const key of ['scale: null', 'deploy: {replicas: ~}', 'healthcheck: {retries: }'])
    t.throws(() => loadProject(t, { 'compose.yml': web(key) }), /must be a whole number/, key);
});
