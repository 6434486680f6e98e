/** Measures how much of a node's capacity remains during each kind of flood. */

import { floods } from '../../../test/kit/floods/index.ts'
import { measurePair } from '../harness/pair.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { type Case, job } from './types.ts'

/** Timeout in ms, sufficient for half a million requests on a busy machine. */
const LONG = 600_000

/** The warm-up outlasts the attacker's burst allowance. */
const ask = (flood: string) =>
  job({ contender: 'flooded', pattern: 'requests', messages: 500_000, warmUp: 200_000, inFlight: 256, flood })

/** Measures without and with the flood. In the first run the attacker uses CPU but does not contact the node. */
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
 * The throughput left under a flood: 1 minus the CPU seconds per second that the flood costs the node. CPU time is used
 * because a local attacker slows the machine merely by running. The attacker gets as much CPU time as the node.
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
