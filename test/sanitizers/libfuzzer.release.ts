import t from 'tap';
import { fuzzCampaign } from './fuzz/campaign.ts';

// libFuzzer picks a new seed, which the output of a failure includes.
fuzzCampaign(t, ['-max_total_time=150']);
