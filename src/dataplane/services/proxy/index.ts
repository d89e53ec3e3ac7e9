export { bindAddresses } from './core/bind.js';
export type { ProxyDriver, TakeSocket } from './core/proxy-driver.js';
export { Ingress, type IngressOptions, type IngressStats, type RetiredFlow } from './io/ingress.js';
export type { NamespaceSockets } from './io/listen-sockets.js';
export { type NativeDriverOptions, NativeProxyDriver, proxyThreads } from './io/native-driver.js';
export { listOwnAddresses } from './io/own-addresses.js';
export { PortableProxyDriver } from './io/portable-driver.js';
