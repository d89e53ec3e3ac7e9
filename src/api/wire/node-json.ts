import { RUNTIME_PLUGIN } from '../../model/host-image.ts';
import type { NodeView } from '../../model/swarm-model.ts';
import { goFlag, goText, list, metaJson, orAbsent } from './go-json.ts';
import { genericResourceJson } from './spec-parts.ts';

/** `GET /nodes/{id}`. Omits the empty fields that Go omits. */
export function nodeJson(node: NodeView) {
  const { spec, description, manager } = node;
  return {
    ...metaJson(node),
    Spec: {
      Name: goText(spec.name),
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
        Labels: orAbsent(description.engineLabels),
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
    Status: { State: node.state, Message: goText(node.stateMessage), Addr: node.address },
    ManagerStatus: manager && {
      Leader: goFlag(manager.leader),
      Reachability: manager.reachability,
      Addr: manager.address,
    },
  };
}
