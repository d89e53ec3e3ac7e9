import t from 'tap';
import { fuzzCampaign } from './fuzz/campaign.js';

fuzzCampaign(t, ['-seed=1', '-runs=10000']);
