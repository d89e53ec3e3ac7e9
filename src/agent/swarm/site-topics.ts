/**
 * Every node subscribes to the ingress network, but only a site's nodes send clients to that site's tasks. The ingress
 * records of those tasks therefore have a gossip topic of their own, so that an update costs other sites no message, and
 * waits for no acknowledgement from them. Every other topic is named by the id of its network.
 */
import { createHash } from 'node:crypto';
import type { Assignments } from '../../control/index.ts';
import type { Records } from '../../gossip/index.ts';
import { readLabel } from '../../model/labels.ts';
import { foldSite } from '../../model/sites.ts';

/** A site's name may not fit into a topic's, so it is hashed. */
const SITE_HASH_CHARS = 16;

type Facts = Pick<Assignments, 'networks' | 'services' | 'tasks'>;

export const networkOfTopic = (topic: string): string => topic.split('/', 1)[0] ?? topic;

export class SiteTopics {
  /** The topics that the node needs for its published ports and its tasks. */
  needed: readonly string[] = [];
  #ingressId: string | undefined;
  #topicsByService: ReadonlyMap<string, string> = new Map();

  update({ networks, services, tasks }: Facts): void {
    const ingressId = networks.find(({ spec }) => spec.ingress)?.id;
    const owned = new Set<string>(tasks.map(({ serviceId }) => serviceId));
    // The tasks of a removed service are drained on the topic that they have used.
    const topics = new Map(
      this.#topicsByService
        .entries()
        .filter(([id]) => ingressId === this.#ingressId && owned.has(id))
        .toArray(),
    );
    const needed = new Set<string>();
    for (const { id, labels, ports } of ingressId === undefined ? [] : services) {
      const site = (ports.length > 0 || owned.has(id)) && readLabel('shoal.site', labels);
      topics.delete(id);
      if (!site) continue;
      const hash = createHash('sha256').update(foldSite(site)).digest('base64url');
      const topic = `${ingressId}/${hash.slice(0, SITE_HASH_CHARS)}`;
      topics.set(id, topic);
      if (ports.length > 0) needed.add(topic);
    }
    for (const { serviceId, networks: own } of tasks) {
      const topic = topics.get(serviceId);
      if (topic && own.some(({ networkId }) => networkId === ingressId)) needed.add(topic);
    }
    this.#ingressId = ingressId;
    this.#topicsByService = topics;
    this.needed = [...needed];
  }

  /** Returns the topic of a local endpoint. @param serviceId Absent unless the endpoint is a task's. */
  topicOf(networkId: string, serviceId: string | undefined): string {
    const topic = networkId === this.#ingressId && this.#topicsByService.get(serviceId ?? '');
    return topic || networkId;
  }
}

/** Presents all subscribed topics of a network as one, under the network's id, to those that read endpoints. */
export function mergeTopics(records: Records): Records {
  const topicsOf = (networkId: string) => [
    networkId,
    ...records.topics().filter((topic) => topic.startsWith(`${networkId}/`)),
  ];
  return {
    ...records,
    topics: () => [...new Set(records.topics().map(networkOfTopic))],
    entries: (networkId) => topicsOf(networkId).flatMap((topic) => records.entries(topic)),
    // A record that moves to another topic is briefly in both.
    entriesOf: (networkId, owner) => [
      ...new Map(topicsOf(networkId).flatMap((topic) => records.entriesOf(topic, owner))),
    ],
    version: (networkId, owner) =>
      topicsOf(networkId).some(
        (topic) => records.version(topic, owner) === undefined && records.mayReceive(topic, owner),
      )
        ? undefined
        : records.version(networkId, owner),
    onChange: (listener) =>
      records.onChange((topic, owners) => listener(networkOfTopic(topic), owners)),
  };
}
