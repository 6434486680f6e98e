/** Encodes and decodes the runs in a worker's report. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { count as COUNT, parse } from '../envelope/control/fields.ts'
import { MAX_ID_BYTES } from '../envelope/header/header-layout.ts'
import { pack } from '../envelope/messagepack/messagepack.ts'
import { MAX_RETRY_AFTER } from '../jobs/constants.ts'
import { RETRY_ADVICE } from '../jobs/retry-advice.ts'
import { EMPTY, ERROR, malformed, readMap } from '../paged-groups/fields.ts'
import { MAX_ITEMS, MAX_REPORTED_PARTS, MAX_TEXT_BYTES } from './constants.ts'
import { Repeating, readText, readValue, writeValue } from './fields.ts'
import { AWAITED, type Part, type ReportedSteps, type RunOutcome, type RunReport, type Value } from './messages.ts'
import { decodeStep } from './step-codec.ts'

const PHASES = ['queued', 'claiming', 'running', 'ended'] as const
const NO_PARTS: readonly Value[] = []
const StepFlag = { isWaiting: 1, labelsParts: 2, awaits: 4, quota: 8, released: 16, wanted: 32 } as const

export function encodeRuns(runs: readonly RunReport[]): Uint8Array {
  const out = new ByteWriter(64 * runs.length + 16).number(runs.length)
  let last = ''
  for (const { agent, id, time, attempt, phase, firstPart, parts, outcome } of runs) {
    out.text(agent === last ? '' : agent).text(id)
    out.number(time).number(attempt).number(PHASES.indexOf(phase)).number(firstPart).number(parts.length)
    for (const part of parts) writeValue(out, part)
    if (outcome !== undefined) writeOutcome(out, outcome)
    last = agent
  }
  for (const [position, { steps, parts }] of runs.entries()) {
    if (steps === undefined) continue
    const flags = (steps.isWaiting ? StepFlag.isWaiting : 0) | (steps.labelsParts ? StepFlag.labelsParts : 0)
    const waits = (steps.awaited ? StepFlag.awaits : 0) | (steps.awaited?.quota ? StepFlag.quota : 0)
    out.number(position).number(flags | waits | (steps.place ? StepFlag[steps.place] : 0))
    out.number(steps.first).number(steps.unsaved.length)
    for (const step of steps.unsaved) out.bytes(step)
    if (steps.awaited) AWAITED.write(out, steps.awaited)
    if (steps.labelsParts) for (const { step = '', repeated = 0 } of parts) out.text(step).number(repeated)
  }
  return out.view()
}

function writeOutcome(out: ByteWriter, outcome: RunOutcome): void {
  const { ok, error, trace } = outcome
  const flags = ok ? {} : { ...(outcome.isHome && { isHome: true }), ...(outcome.isFinal && { isFinal: true }) }
  const { advice, ...shape } = error ?? {}
  const members = {
    ...shape,
    ...(advice && { advice: RETRY_ADVICE.encode(advice) }),
    ...(trace && { trace }),
    ...flags,
    ...(!ok && outcome.parked !== undefined && { parked: outcome.parked }),
    ...(!ok && outcome.isKept && { isKept: true }),
    ...(!ok && outcome.wakesAfter !== undefined && { wakesAfter: outcome.wakesAfter })
  }
  out.number(Number(ok)).bytes(error === undefined ? EMPTY : pack(members))
  if (outcome.ok) writeValue(out, outcome.result)
  else out.number(outcome.delay === undefined ? 0 : Math.ceil(outcome.delay) + 1)
}

/** Values are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeRuns(bytes: Uint8Array): RunReport[] {
  const input = new ByteReader(bytes)
  const runs: (RunReport & { steps?: RunReport['steps'] })[] = []
  let agent = ''
  let partsLeft = MAX_REPORTED_PARTS
  for (let count = input.number(MAX_ITEMS); count > 0; count--) {
    agent = input.text(MAX_TEXT_BYTES, agent === '' ? 1 : 0) || agent
    const id = input.text(MAX_ID_BYTES, 1)
    const time = input.number()
    const attempt = input.number(2 ** 32, 1)
    const phase = PHASES[input.number(PHASES.length - 1)]!
    const firstPart = input.number(2 ** 32)
    const length = input.number(partsLeft)
    partsLeft -= length
    const parts = length === 0 ? NO_PARTS : readValues(input, length)
    runs.push({
      agent,
      id,
      time,
      attempt,
      phase,
      firstPart,
      parts,
      outcome: phase === 'ended' ? readOutcome(input) : undefined
    })
  }
  const labels = new Repeating(readText)
  for (let position = -1; !input.done; ) {
    position = input.number(runs.length - 1, position + 1)
    const [flags, first, length] = [input.number(63), input.number(2 ** 32), input.number(partsLeft)]
    const unsaved: Uint8Array[] = []
    while (unsaved.length < length) unsaved.push(input.bytes(input.left))
    partsLeft -= length
    for (const step of unsaved) decodeStep(step)
    const run = runs[position]!
    const quota = flags & StepFlag.quota ? { quota: true } : undefined
    const awaited = flags & StepFlag.awaits ? { awaited: { ...AWAITED.read(input), ...quota } } : undefined
    const place: ReportedSteps['place'] =
      flags & StepFlag.wanted ? 'wanted' : flags & StepFlag.released ? 'released' : undefined
    const isWaiting = (flags & StepFlag.isWaiting) !== 0
    const steps = { first, unsaved, isWaiting, ...awaited, ...(place && { place }) }
    if (flags & StepFlag.labelsParts)
      Object.assign(run, {
        steps: { ...steps, labelsParts: true },
        parts: run.parts.map((part) => readLabel(input, part, labels))
      })
    else run.steps = steps
  }
  return runs
}

function readValues(input: ByteReader, count: number): Value[] {
  const values: Value[] = []
  while (values.length < count) values.push(readValue(input))
  return values
}

function readLabel(input: ByteReader, { code, data }: Value, labels: Repeating<string>): Part {
  return { code, data, step: labels.read(input) || undefined, repeated: input.number() || undefined }
}

function readOutcome(input: ByteReader): RunOutcome {
  const ok = input.number(1) === 1
  const map = readMap(input)
  if (ok && map === undefined) return { ok, error: undefined, result: readValue(input) }
  const error = map && parse(ERROR, map, 'error of a run')
  const trace = typeof map?.trace === 'string' ? { trace: map.trace } : undefined
  if (ok) return { ok, error, ...trace, result: readValue(input) }
  if (error === undefined) throw malformed('an error')
  const delay = input.number(MAX_RETRY_AFTER + 1)
  const advice = RETRY_ADVICE.decode(map!.advice)
  return {
    ok,
    error: advice === undefined ? error : { ...error, advice },
    ...trace,
    ...(map!.isHome === true && { isHome: true }),
    ...(map!.isFinal === true && { isFinal: true }),
    ...(map!.parked !== undefined && { parked: parse(COUNT, map!.parked, 'wait of a run') }),
    ...(map!.isKept === true && { isKept: true }),
    ...(map!.wakesAfter !== undefined && { wakesAfter: parse(COUNT, map!.wakesAfter, 'wait of a run') }),
    delay: delay === 0 ? undefined : delay - 1
  }
}
