/** The steps from which cases are written. They are plain data, so a digest detects a case that differs from its recording. */

export type Step =
  | {
      /** Runs a shell command with the variables of `workspace.ts`. Its result is the exit code. */
      readonly kind: 'command';
      readonly title: string;
      readonly command: string;
      readonly input?: string;
      /** The result includes the standard output. */
      readonly keepsOutput?: boolean;
    }
  | {
      /** Waits until a service has settled. Its result is a visitor's response and the service's state. */
      readonly kind: 'observation';
      readonly title: string;
      readonly service: string;
      readonly path: string;
    };

export interface Case {
  /** Also the name of its stack. */
  readonly name: string;
  readonly steps: readonly Step[];
  /** It runs alone in a lab of two nodes. The other cases share one node concurrently. */
  readonly isExclusive?: boolean;
}

/**
 * A number responds with that status, and is otherwise idle. `silent` never listens, and `slow` does after 30 s.
 * `migrating` logs and responds with 503 for 150 s. `login-N` redirects to a page with the status N.
 */
export type Behaviour =
  'good' | 'crash' | 'silent' | 'slow' | 'migrating' | `login-${number}` | number;

/** A service that runs `app.pl`. */
export interface App {
  readonly entry?: 'hostname' | 'port';
  readonly volume?: string;
  readonly labels?: Readonly<Record<string, string>>;
  /** Further compose keys, under `deploy` and of the service. */
  readonly deploy?: object;
  readonly keys?: object;
}

export const withLabels = (app: App, labels: App['labels']): App => ({
  ...app,
  labels: { ...app.labels, ...labels },
});
export const withDeploy = (app: App, keys: object): App => ({
  ...app,
  deploy: { ...app.deploy, ...keys },
});

export const PORT: App = { entry: 'port' };
export const SITE: App = { entry: 'hostname' };
export const PINNED_PORT: App = { ...PORT, volume: 'data', labels: { 'shoal.volumes': 'pinned' } };
export const PINNED_SITE: App = { ...PINNED_PORT, ...SITE };

const HOSTNAME_LABELS = { 'shoal.http.host': '$STACK.test', 'shoal.http.certificate': 'none' };

/** Returns the service's section of a compose file. */
export const toService = (app: App, version: number, behaviour: Behaviour = 'good') => ({
  image: 'host',
  command: ['perl', '$APP', String(version), String(behaviour)],
  ...(app.entry === 'port' && { ports: ['$PORT:80'] }),
  ...(app.volume && { volumes: [`${app.volume}:/data`], environment: { DATA: '/data' } }),
  ...app.keys,
  deploy: {
    ...app.deploy,
    labels: { ...(app.entry === 'hostname' && HOSTNAME_LABELS), ...app.labels },
  },
});

const DEPLOY_COMMANDS = {
  wait: 'shoal stack deploy --wait --wait-timeout 210',
  detach: 'shoal stack deploy',
  docker: 'docker stack deploy --resolve-image=never',
};
type Method = keyof typeof DEPLOY_COMMANDS;

export const deployStack = (title: string, services: object, method: Method = 'wait'): Step => ({
  kind: 'command',
  title: `deploy ${title} (${method})`,
  command: `${DEPLOY_COMMANDS[method]} -c - $STACK`,
  input: JSON.stringify({ version: '3.8', services, volumes: { data: {}, other: {} } }),
});

/** Deploys a stack whose only service is `web`. */
export const deploy = (app: App, version: number, behaviour: Behaviour = 'good', method?: Method) =>
  deployStack(`v${version} ${behaviour}`, { web: toService(app, version, behaviour) }, method);

export const sh = (command: string) => ({ kind: 'command', title: command, command }) as const;
export const print = (command: string): Step => ({ ...sh(command), keepsOutput: true });

export const observe = (service = 'web', path = '/'): Step => ({
  kind: 'observation',
  title: `observe ${service}`,
  service,
  path,
});

/** Deploys a working version 1. */
export const start = (app: App): Step[] => [deploy(app, 1), observe()];

export const toCases = (scripts: Readonly<Record<string, readonly Step[]>>): Case[] =>
  Object.entries(scripts).map(([name, steps]) => ({ name, steps }));
