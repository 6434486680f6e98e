/** The rules and queries of the authorization benchmark. */

import { Policy } from '../../../src/security/authorization/core/policy.ts'
import type { Principal, Rule } from '../../../src/security/authorization/core/types.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Job, Measurement } from '../harness/types.ts'

const PEER = `12D3KooW${'P'.repeat(44)}`
const TEAMS = 500
const ZONES = ['eu-a', 'eu-b', 'us-a', 'us-b']

/** Two rules for each of 500 teams: one binds its names to a host, and one grants it access. */
export const rules: readonly Rule[] = Array.from({ length: TEAMS }, (_, i): Rule[] => [
  { effect: 'allow', action: 'host', from: PEER, to: i % 3 === 0 ? `team-${i}.*` : `team-${i}.planner` },
  {
    effect: i % 10 === 9 ? 'deny' : 'allow',
    action: i % 7 === 0 ? '*' : 'request',
    from: i % 2 === 0 ? `team-${i}.planner` : `team-${i}.*`,
    to: ['*', `ledger.*.read-${i}`, `ledger.${i}.>`, `ledger.${i}.account`, `ledger.${i}.*`][i % 5]!,
    type: [undefined, `plan-${i}.*`, undefined, 'plan.make'][i % 4],
    zone: i % 6 === 0 ? ZONES[i % 4] : undefined
  }
]).flat()

type Question = readonly [from: Principal, to: string, type: string]

/** Checks per batch, so that inputs are in the CPU cache like those of newly received messages. */
const TURN = 1_000

const read = (text: string): string => Buffer.from(text).toString('latin1')
const froms = Array.from({ length: TEAMS }, (_, i) => read(`team-${i}.planner`))
const targets = Array.from({ length: TEAMS }, (_, i) => read(`ledger.${i}.account`))

/** `known` repeats the same names. `new` never repeats a target or type. */
function question(contender: string, n: number): Question {
  const i = (n * 7_919) % TEAMS
  const from = { peer: PEER, agent: froms[i], zone: ZONES[n % 4] }
  if (contender === 'known') return [from, targets[i]!, 'plan.make']
  return [from, read(`ledger.${i}.a${n}`), read(`plan-${i}.m${n}`)]
}

export const deciding = async ({ contender, messages, warmUp }: Job): Promise<Measurement> => {
  const policy = new Policy(rules, 'self')
  const measured = { messages, seconds: 0, cpuSeconds: 0, peakMiB: 0 }
  let allowed = 0
  for (let n = -warmUp; n < messages; n += TURN) {
    const asked = Array.from({ length: TURN }, (_, i) => question(contender, warmUp + n + i))
    const watch = new Stopwatch()
    for (const [from, to, type] of asked) if (policy.decide('request', from, to, type).allowed) allowed++
    if (n < 0) continue
    measured.seconds += watch.seconds
    measured.cpuSeconds += watch.cpuSeconds
  }
  if (allowed === 0 || allowed >= messages) throw new Error(`${allowed} of ${messages} were allowed`)
  return measured
}
