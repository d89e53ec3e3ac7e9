/** The image `host` with any tag or digest; clients may add Docker's default registry. */
const HOST_IMAGE = /^(?:docker\.io\/)?(?:library\/)?host(?:[:@].*)?$/;

/** Returns whether a task runs as a process of the host, without a container engine. */
export const isHostImage = (image: string): boolean => HOST_IMAGE.test(image);

/** Type of the plugins by which nodes announce their task runtimes (`host`, `engine`); hidden from API clients. */
export const RUNTIME_PLUGIN = 'Runtime';
