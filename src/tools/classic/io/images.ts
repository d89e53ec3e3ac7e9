import { parseFilters } from '../../../api/core/filters.js';
import { json, type Reply } from '../../../api/io/call.js';
import { ApiError } from '../../../api/wire/errors.js';
import { asList } from '../../../api/wire/json-values.js';
import { errorMessage } from '../../../base/error.js';
import { isImage } from '../wire/image-name.js';
import { mergeImages } from '../wire/lists.js';
import type { ClassicCluster, ClassicNodeState } from './cluster.js';
import { type PullHeaders, pull, pullHeadersOf } from './pull.js';
import {
  type ClassicRoute,
  classicRoute,
  forwardTo,
  PRUNE_MS_MAX,
  pruneRoute,
  requireSuccess,
  withQuery,
} from './route.js';

const LIST_FILTERS = ['before', 'dangling', 'label', 'reference', 'since', 'until'];

/** `/images` of the cluster. Each engine has its own images. */
export function classicImageRoutes(cluster: ClassicCluster): ClassicRoute[] {
  return [
    classicRoute('GET', /^\/images\/json$/, async ({ query }) =>
      json(await listImages(cluster, query)),
    ),
    classicRoute('POST', /^\/images\/create$/, async ({ query, request }) => {
      const image = imageOf(query);
      if (image === '') throw oneEngineOnly('import');
      return pullEverywhere(cluster, image, pullHeadersOf(request));
    }),
    classicRoute('POST', /^\/images\/load$/, async () => {
      throw oneEngineOnly('load');
    }),
    pruneRoute(cluster, 'images', 'ImagesDeleted'),
    classicRoute('GET', /^\/images\/get$/, async (call) => {
      const names = call.query.getAll('names');
      const node = (await cluster.refresh()).find(
        (node) => node.problem === undefined && names.every((name) => hasImage(node, name)),
      );
      if (node === undefined)
        throw new ApiError(
          { code: 'API_NOT_FOUND' },
          `Unable to find a healthy engine containing all images: ${names.join(', ')}`,
        );
      return forwardTo(cluster.upstream(node.id), call, '/images/get');
    }),
    classicRoute('POST', /^\/images\/(?<ref>.+)\/(?<verb>tag)$/, async ({ ref, query }) => {
      const outgoing = { method: 'POST', path: withQuery(`/images/${ref}/tag`, query) };
      const answers = await cluster.requestAll(outgoing);
      requireSuccess(answers);
      return json(null, 201);
    }),
    classicRoute(
      'GET POST',
      /^\/images\/(?<ref>.+)\/(?<verb>json|history|get|push)$/,
      async (call) => {
        const nodes = await cluster.refresh();
        const node = nodes.find((one) => one.problem === undefined && hasImage(one, call.ref));
        if (node === undefined)
          throw new ApiError({ code: 'API_NOT_FOUND' }, `No such image: ${call.ref}`);
        return forwardTo(cluster.upstream(node.id), call, `/images/${call.ref}/${call.verb}`);
      },
    ),
    classicRoute('DELETE', /^\/images\/(?<ref>.+)$/, async ({ ref, query }) => {
      const outgoing = { method: 'DELETE', path: withQuery(`/images/${ref}`, query) };
      const answers = await cluster.requestAll(outgoing, PRUNE_MS_MAX);
      // Nodes without the image do not count as failures, unless all lack it.
      const failed = answers.filter(({ status }) => status >= 400 && status !== 404);
      if (failed.length > 0) requireSuccess(failed);
      requireSuccess(answers);
      const removed = answers.flatMap(({ status, json: list }) =>
        status === 200 ? asList(list) : [],
      );
      return json([...new Map(removed.map((one) => [JSON.stringify(one), one])).values()]);
    }),
  ];
}

async function listImages(cluster: ClassicCluster, query: URLSearchParams) {
  const filters = parseFilters(query.get('filters'), ['node', ...LIST_FILTERS]);
  const nodes = filters.get('node');
  const engineQuery = new URLSearchParams(query);
  if (nodes !== undefined) {
    const rest = [...filters].filter(([key]) => key !== 'node');
    engineQuery.set('filters', JSON.stringify(Object.fromEntries(rest)));
  }
  const answers = await cluster.requestAll({ path: withQuery('/images/json', engineQuery) });
  requireSuccess(answers);
  const wanted = answers.filter(
    ({ status, origin }) => status === 200 && (nodes?.includes(origin.name) ?? true),
  );
  return mergeImages(wanted.map(({ json: list }) => list));
}

const hasImage = ({ images }: ClassicNodeState, ref: string) =>
  images.some((one) => isImage(ref, one));

function imageOf(query: URLSearchParams): string {
  const image = query.get('fromImage') ?? '';
  const tag = query.get('tag') ?? '';
  if (image === '' || tag === '') return image;
  return tag.includes(':') ? `${image}@${tag}` : `${image}:${tag}`;
}

const oneEngineOnly = (verb: string) =>
  new ApiError(
    { code: 'API_UNSUPPORTED' },
    `docker ${verb} works on a single engine: use the socket of a node`,
  );

/** Pulls an image on all nodes. Reports each node's progress in the classic Swarm's format. */
function pullEverywhere(cluster: ClassicCluster, image: string, headers: PullHeaders): Reply {
  const nodes = cluster.members().filter(({ problem }) => problem === undefined);
  return {
    kind: 'stream',
    open: (response, closing) => {
      const disconnected = new AbortController();
      const signal = AbortSignal.any([disconnected.signal, closing]);
      response.once('close', () => disconnected.abort());
      response.writeHead(200, { 'Content-Type': 'application/json' });
      const write = (line: object) =>
        response.writable && response.write(`${JSON.stringify(line)}\n`);
      const one = async ({ id, name }: (typeof nodes)[number]) => {
        write({ status: `Pulling ${image}...`, id: name });
        const failure = await pull(cluster.upstream(id), image, headers, signal).catch(
          errorMessage,
        );
        write({ status: `Pulling ${image}... : ${failure ?? 'downloaded'}`, id: name });
        return failure;
      };
      void Promise.all(nodes.map(one)).then((failures) => {
        const [error] = failures.filter((failure) => failure !== undefined);
        if (error !== undefined) write({ error, errorDetail: { message: error } });
        response.end();
      });
    },
  };
}
