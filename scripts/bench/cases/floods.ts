/** Measures how much of a node's capacity remains during each kind of flood. */

import { floods } from '../../../test/kit/floods/index.ts'
import { measurePair } from '../harness/pair.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { type Case, job } from './types.ts'

/** ms: half a million requests on a machine that has others to serve. */
const LONG = 600_000

/** The warm-up outlasts what an attacker may have at once. */
const ask = (flood: string) =>
  job({ contender: 'flooded', pattern: 'requests', messages: 500_000, warmUp: 200_000, inFlight: 256, flood })

/** The same requests without and with the flood. In the first run the attacker takes its processor time and leaves the node alone. */
async function measure(asked: Job): Promise<Measurement> {
  const calm = await measurePair({ ...asked, flood: 'nothing' }, LONG)
  const flooded = await measurePair(asked, LONG)
  const [needed, taken] = [calm.receiverSeconds!, flooded.receiverSeconds!]
  const extra = {
    'throughput kept': 1 - Math.max(0, taken - needed) / flooded.seconds,
    'CPU time ratio': needed / taken,
    ...flooded.extra
  }
  return { ...flooded, extra }
}

/**
 * What a flood leaves of a node's throughput: 1 less what it costs the node of a processor, each second. An attacker on the same machine slows
 * everybody by running at all, which says nothing of the node; so its processor time is counted, and the attacker has as much as it.
 */
export const floodCases: readonly Case[] = Object.keys(floods)
  .filter((flood) => flood !== 'nothing')
  .map((flood) => ({
    name: `flooded-by-${flood}`,
    lacks: process.platform === 'linux' ? undefined : '/proc',
    unit: 'of the throughput',
    measure,
    value: ({ extra }) => extra!['throughput kept']!,
    ours: ask(flood),
    against: [{ name: 'limit', limit: 0.8, atLeast: 1 }]
  }))
