import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { expiringCertificates, refusedOrders, unreachedNames } from './core/certificate-rules.js';
import { missingProxy, unconfiguredProxies, unservedRoutes } from './core/http-rules.js';

export const httpsProblems: FeatureProblems = {
  rules: {
    host_unreached: unreachedNames,
    order_failed: refusedOrders,
    host_certificate_expiry: expiringCertificates,
    http_proxy_missing: missingProxy,
    http_proxy_unconfigured: unconfiguredProxies,
    route_unserved: unservedRoutes,
  },
};
