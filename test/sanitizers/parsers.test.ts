import t from 'tap';
import { fuzzCampaign } from './fuzz/campaign.ts';

fuzzCampaign(t, ['-seed=1', '-runs=10000']);
