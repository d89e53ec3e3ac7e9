import { RUNTIME_PLUGIN } from '../../model/host-image.js';
import type { NodeView } from '../../model/swarm-model.js';
import { list, metaJson } from './go-json.js';
import { genericResourceJson } from './spec-parts.js';

/** `GET /nodes/{id}`. Omits the empty fields that Go omits. */
export function nodeJson(node: NodeView) {
  const { spec, description, manager } = node;
  return {
    ...metaJson(node),
    Spec: {
      ...(spec.name === '' ? {} : { Name: spec.name }),
      Labels: spec.labels,
      Role: spec.role,
      Availability: spec.availability,
    },
    Description: {
      Hostname: description.hostname,
      Platform: { Architecture: description.architecture, OS: description.os },
      Resources: {
        NanoCPUs: description.nanoCpus,
        MemoryBytes: description.memoryBytes,
        GenericResources: list(description.genericResources)?.map(genericResourceJson),
      },
      Engine: {
        EngineVersion: description.engineVersion,
        ...(Object.keys(description.engineLabels).length === 0
          ? {}
          : { Labels: description.engineLabels }),
        Plugins: description.plugins
          .filter(({ type }) => type !== RUNTIME_PLUGIN)
          .map(({ type, name }) => ({ Type: type, Name: name })),
      },
      TLSInfo: {
        TrustRoot: description.trustRootPem,
        CertIssuerSubject: description.certIssuerSubject,
        CertIssuerPublicKey: description.certIssuerPublicKey,
      },
    },
    Status: {
      State: node.state,
      ...(node.stateMessage === '' ? {} : { Message: node.stateMessage }),
      Addr: node.address,
    },
    ...(manager === undefined
      ? {}
      : {
          ManagerStatus: {
            ...(manager.leader ? { Leader: true } : {}),
            Reachability: manager.reachability,
            Addr: manager.address,
          },
        }),
  };
}
