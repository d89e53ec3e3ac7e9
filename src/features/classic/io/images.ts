import { parseFilters } from '../../../api/core/filters.ts';
import { json, type Reply } from '../../../api/io/call.ts';
import { ApiError, apiNotFound } from '../../../api/wire/errors.ts';
import { asList } from '../../../api/wire/json-values.ts';
import { errorMessage } from '../../../base/error.ts';
import { isImage } from '../wire/image-name.ts';
import { mergeImages } from '../wire/lists.ts';
import { type ClassicCluster, requireSuccess } from './cluster.ts';
import { type PullHeaders, pull, pullHeadersOf } from './pull.ts';
import {
  type ClassicRoute,
  classicRoute,
  forwardTo,
  PRUNE_MS_MAX,
  pruneRoute,
  withQuery,
} from './route.ts';

const LIST_FILTERS = ['before', 'dangling', 'label', 'reference', 'since', 'until'];
const READ_OR_PUSH = /^\/images\/(?<ref>.+)\/(?<verb>json|history|get|push)$/;

/** `/images` of the cluster. Each engine has its own images. */
export function classicImageRoutes(cluster: ClassicCluster): ClassicRoute[] {
  const findHolder = async (refs: readonly string[], missing: string) => {
    const node = (await cluster.refresh()).find(
      ({ problem, images }) =>
        problem === undefined && refs.every((ref) => images.some((one) => isImage(ref, one))),
    );
    if (node === undefined) throw apiNotFound(missing);
    return cluster.upstream(node.id);
  };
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
      const missing = `Unable to find a healthy engine containing all images: ${names.join(', ')}`;
      return forwardTo(await findHolder(names, missing), call, '/images/get');
    }),
    classicRoute('POST', /^\/images\/(?<ref>.+)\/(?<verb>tag)$/, async ({ ref, query }) => {
      await cluster.requireAny({ method: 'POST', path: withQuery(`/images/${ref}/tag`, query) });
      return json(null, 201);
    }),
    classicRoute('GET POST', READ_OR_PUSH, async (call) => {
      const holder = await findHolder([call.ref], `No such image: ${call.ref}`);
      return forwardTo(holder, call, `/images/${call.ref}/${call.verb}`);
    }),
    classicRoute('DELETE', /^\/images\/(?<ref>.+)$/, async ({ ref, query }) => {
      const outgoing = { method: 'DELETE', path: withQuery(`/images/${ref}`, query) };
      const answers = await cluster.requestAll(outgoing, PRUNE_MS_MAX);
      // Nodes without the image do not count as failures, unless all lack it.
      requireSuccess(answers.filter(({ status }) => status >= 400 && status !== 404));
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
    const rest = filters
      .entries()
      .filter(([key]) => key !== 'node')
      .toArray();
    engineQuery.set('filters', JSON.stringify(Object.fromEntries(rest)));
  }
  const answers = await cluster.requireAny({ path: withQuery('/images/json', engineQuery) });
  const wanted = answers.filter(
    ({ status, origin }) => status === 200 && (nodes?.includes(origin.name) ?? true),
  );
  return mergeImages(wanted.map(({ json: list }) => list));
}

function imageOf(query: URLSearchParams): string {
  const image = query.get('fromImage') ?? '';
  const tag = query.get('tag') ?? '';
  if (image === '' || tag === '') return image;
  return tag.includes(':') ? `${image}@${tag}` : `${image}:${tag}`;
}

const oneEngineOnly = (verb: string) =>
  new ApiError(
    { code: 'API_UNSUPPORTED' },
    `docker ${verb} works on a single engine: use the socket of a node (docker -H) instead of the cluster endpoint`,
  );

/** Pulls an image on all nodes. Reports each node's progress in the classic Swarm's format. */
function pullEverywhere(cluster: ClassicCluster, image: string, headers: PullHeaders): Reply {
  const nodes = cluster.members().filter(({ problem }) => problem === undefined);
  return {
    kind: 'stream',
    open: (response, signal) => {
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
