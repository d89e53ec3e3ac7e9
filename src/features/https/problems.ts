import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { CERTIFICATE_RULES } from './core/certificate-rules.ts';
import { HTTP_RULES, listHttpRoutes } from './core/http-rules.ts';

export const httpsProblems: FeatureProblems = {
  rules: { ...CERTIFICATE_RULES, ...HTTP_RULES },
  overview(facts) {
    const ends = new Map(facts.certificates?.map(({ name, notAfterMs }) => [name, notAfterMs]));
    const routes = listHttpRoutes(facts).map(({ host, path, service, scheme, state }) => {
      const notAfterMs = ends.get(host);
      return {
        host,
        path,
        service,
        scheme,
        state,
        ...(notAfterMs !== undefined && { notAfterMs }),
      };
    });
    return routes.length > 0 ? { routes } : {};
  },
};
