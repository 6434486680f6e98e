/** Benchmark cases for a conversation that is one long job: how soon its turn 400 starts, compared with turn 10. */

import { measureSolo } from '../harness/solo.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { type Case, job } from './types.ts'

/** Timeout in ms, sufficient for about 1,000 turns on a slow disk. */
const LONG = 600_000
const measure: Case['measure'] = (it) => measureSolo(it, LONG)

const turn = (contender: string, size: number, messages: number): Job =>
  job({ contender, pattern: 'replicated-chat', size, messages })

/** One measurement of the later turn includes the earlier one, on the same worker. */
async function measureBoth(first: Job, second: Job): Promise<[Measurement, Measurement]> {
  const isFirstLate = first.size >= second.size
  const late = await measure(isFirstLate ? first : second)
  const figures = Object.keys(late.extra!).map((name) => [name, late.extra![name.replace('late', 'early')]])
  const early = { ...late, extra: Object.fromEntries(figures) }
  return isFirstLate ? [late, early] : [early, late]
}

function live(name: string, figure: string, unit: string, aim: { atMost?: number } = {}): Case {
  const value: Case['value'] = ({ extra }) => extra![`late ${figure} ${unit}`]!
  const against = [{ name: 'turn-10', job: turn('live-chat', 10, 12), isPaired: true, ...aim }]
  const ours = turn('live-chat', 400, 12)
  return { name: `replicated-chat-${name}`, unit, measure, measureBoth, value, ours, against }
}

function replayed(name: string, figure: string): Case {
  const value: Case['value'] = ({ extra }) => extra![`${figure} ms of CPU`]!
  const against = [
    { name: 'turn-10', job: turn('replayed-chat', 10, 1) },
    { name: '500-ms', limit: 500, atMost: 1 }
  ]
  const ours = turn('replayed-chat', 400, 1)
  return { name: `replicated-chat-${name}`, unit: 'ms of CPU', measure, value, ours, against }
}

export const replicatedChat: readonly Case[] = [
  live('live-history', 'history', 'ms', { atMost: 2 }),
  // Waiting for commits or for a busy core adds the same time to both turns, and would hide a cost that grows.
  live('live-history-cpu', 'history', 'ms of CPU'),
  live('live-sdk', 'SDK', 'ms'),
  live('live-window', 'window', 'ms', { atMost: 2 }),
  live('live-window-cpu', 'window', 'ms of CPU'),
  replayed('new-worker', 'unchanged'),
  replayed('new-instructions', 'edited')
]
