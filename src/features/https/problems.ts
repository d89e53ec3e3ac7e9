import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { CERTIFICATE_RULES } from './core/certificate-rules.js';
import { HTTP_RULES } from './core/http-rules.js';

export const httpsProblems: FeatureProblems = { rules: { ...CERTIFICATE_RULES, ...HTTP_RULES } };
