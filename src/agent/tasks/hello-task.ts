import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { builtProgram } from '../../base/io/package-root.ts';
import { SERVICE_RUN_DIR } from '../../base/io/run-directory.ts';
import { isHostImage } from '../../model/host-image.ts';
import type { Mount } from '../../model/service-model.ts';
import type { ConfigId } from '../../model/swarm-model.ts';
import type { TemplateNode } from '../../model/templates.ts';
import type { RuntimeTask } from '../../runtime/index.ts';

/** This folder exists only inside the task. */
const FOLDER = `${SERVICE_RUN_DIR}/hello`;
const NODE = `${FOLDER}/bin/node`;
const PROGRAM = `${FOLDER}/hello.mjs`;
/** Node exits if it may not read OpenSSL's configuration, which can lie beside its installation. */
const NODE_FLAGS = ['--openssl-config=/dev/null', '--max-semi-space-size=1'];
/** No stored config has this id. */
const CONFIG_ID = 'shoal-hello' as ConfigId;

/**
 * Makes the command `shoal hello` of a host task run the agent's own responder; returns other tasks unchanged.
 *
 * The task's user may be unable to reach Shoal and Node, as under /root, and their paths differ between nodes. So the task
 * gets Node as a mount and the program as a config.
 */
export function withHello(task: RuntimeTask, node: TemplateNode): RuntimeTask {
  const { container } = task;
  const [program, command, ...args] = [...(container.command ?? []), ...(container.args ?? [])];
  if (!isHostImage(container.image) || program !== 'shoal' || command !== 'hello') return task;
  const file = { name: PROGRAM, uid: '0', gid: '0', mode: 0o444 };
  const name = task.name.slice(0, -`.${task.id}`.length);
  return {
    ...task,
    container: {
      ...container,
      command: [NODE, ...NODE_FLAGS, PROGRAM],
      args,
      env: [`SHOAL_TASK=${name}`, `SHOAL_NODE=${node.hostname}`, ...(container.env ?? [])],
      mounts: [...(container.mounts ?? []), ...nodeMounts()],
      configs: [...(container.configs ?? []), { configId: CONFIG_ID, configName: CONFIG_ID, file }],
    },
    configs: new Map([...task.configs, [CONFIG_ID, readFileSync(builtProgram('shoal-hello.js'))]]),
  };
}

function nodeMounts(): Mount[] {
  const bind = (source: string, target: string) =>
    ({ type: 'bind', source, target, readOnly: true }) as const;
  // A Node that is built as a shared library, as conda's is, finds it relative to its own path.
  const libraries = join(process.execPath, '../../lib');
  const isShared =
    existsSync(libraries) && readdirSync(libraries).some((name) => name.startsWith('libnode.so'));
  return [bind(process.execPath, NODE), ...(isShared ? [bind(libraries, `${FOLDER}/lib`)] : [])];
}
