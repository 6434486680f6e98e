import { missingPrograms } from '../baselines/broker.ts'
import { measureSolo } from '../harness/solo.ts'
import type { Pattern } from '../harness/types.ts'
import { type Case, job, rate } from './types.ts'

const to = (contender: string, pattern: Pattern, messages: number) =>
  job({ contender, pattern, messages, inFlight: 256 })

const held = (name: string, pattern: Pattern, messages: number): Case => ({
  name,
  unit: 'messages/s',
  lacks: missingPrograms('erl'),
  measure: measureSolo,
  value: rate,
  ours: to('to-erlang', pattern, messages),
  against: [{ job: to('erlang-nodes', pattern, messages), atLeast: 0.5 }]
})

/** Compares an agent calling an Erlang process with two Erlang nodes calling each other. */
export const erlang: readonly Case[] = [
  held('erlang-one-way', 'one-way', 200_000),
  held('erlang-calls', 'requests', 51_200)
]
