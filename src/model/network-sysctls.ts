export type Sysctls = Readonly<Record<string, string>>;

/** Within its own namespace a task may use low ports and ping without privileges, as in Docker. */
export const UNPRIVILEGED_SYSCTLS: Sysctls = {
  'net.ipv4.ip_unprivileged_port_start': '0',
  'net.ipv4.ping_group_range': '0 2147483647',
};

/** Switches IPv6 on for the loopback and for future interfaces. An engine's own interfaces stay as they are. */
export const IPV6_SYSCTLS: Sysctls = {
  'net.ipv6.conf.default.disable_ipv6': '0',
  'net.ipv6.conf.lo.disable_ipv6': '0',
};

export const isNetworkSysctl = (name: string) => name.startsWith('net.');

/** The setting belongs to an interface that the agent adds after the engine has made the namespace. */
export const isInterfaceSysctl = (name: string) => /^net\.\w+\.(conf|neigh)\.eth\d+\./.test(name);

export const sysctlPath = (name: string) => `/proc/sys/${name.replaceAll('.', '/')}`;
