/** Encodes and decodes the commands of the jobs group. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { parse, type Table } from '../envelope/control/fields.ts'
import { pack } from '../envelope/messagepack/messagepack.ts'
import { EMPTY, malformed, readMap } from '../paged-groups/fields.ts'
import { decodeBatch } from './batch-codec.ts'
import { COMMAND_VERSION } from './constants.ts'
import { Repeating, readCode, readDataOf, readText, writeValue } from './fields.ts'
import { HOLD_SELECTOR, LIMIT } from './limits.ts'
import {
  type Command,
  type CommandLimits,
  FACTS,
  SETBACKS,
  type Section,
  UPDATE_KINDS,
  type Update,
  type WireUpdate
} from './messages.ts'
import { readScheduleChange, readTick, writeScheduleChange, writeTick } from './schedule-codec.ts'

/** `address` sets the agent and worker of the updates that follow. */
const Tag = { batch: 0, address: 1, worker: 2, reach: 3, schedule: 4, tick: 5, pause: 6, limit: 7, lift: 8 } as const
/** Each kind of update has a tag from `byId` on. Logs of 0.3.0 to 0.5.0 also have the same updates from `byAlias` on. */
const UpdateTag = { byId: 16, byAlias: 32 } as const

const SETBACK_FIELDS = new Map([SETBACKS, ...Object.values(FACTS)].flatMap((table: Table) => Object.entries(table)))

/** `sizeHint` is the expected size in bytes. The result may be a view of a larger buffer. */
export function encodeCommand(
  time: number,
  limits: CommandLimits,
  sections: readonly Section[],
  sizeHint = 256
): Uint8Array {
  const out = new ByteWriter(sizeHint).number(COMMAND_VERSION).number(time)
  out.number(limits.backlog).number(limits.backlogBytes).number(limits.retention).number(limits.finishedBytes)
  out.number(limits.ttl).number(limits.progressBytes).number(Number(limits.hasRules))
  let last: Update | undefined
  let packed = EMPTY
  for (const section of sections) {
    if (section.kind === 'batch') {
      if (section.tick === undefined) out.number(Tag.batch)
      else writeTick(out.number(Tag.tick), section.tick)
      out.text(section.owner).text(section.zone).bytes(section.batch)
    } else if (section.kind === 'schedule') writeScheduleChange(out.number(Tag.schedule), section)
    else if (section.kind === 'reach') out.number(Tag.reach).text(section.flow).number(section.reach)
    else if (section.kind === 'pause') out.number(Tag.pause).text(section.agent).text(section.type).text(section.owner)
    else if (section.kind === 'limit') out.number(Tag.limit).bytes(pack(LIMIT.encode(section.limit)))
    else if (section.kind === 'lift') out.number(Tag.lift).bytes(pack(HOLD_SELECTOR.encode(section.selector)))
    else if (section.kind === 'worker')
      out.number(Tag.worker).text(section.agent).text(section.peer).number(Number(section.present))
    else {
      if (section.agent !== last?.agent || section.worker !== last.worker)
        out.number(Tag.address).text(section.agent).text(section.worker)
      const map = mapOf(section)
      if (map !== (last && mapOf(last))) packed = map === undefined ? EMPTY : pack({ ...map })
      writeUpdate(out, (last = section), packed)
    }
  }
  return out.view()
}

function mapOf(update: Update): object | undefined {
  return 'setbacks' in update ? update.setbacks : 'facts' in update ? update.facts : undefined
}

function writeUpdate(out: ByteWriter, update: Update, map: Uint8Array): void {
  const { kind, id, sequence, attempt } = update
  out.number(UpdateTag.byId + UPDATE_KINDS.indexOf(kind)).text(id)
  out.number(sequence).number(attempt).number(amountOf(update))
  writeValue(out.bytes(map), update)
}

function amountOf(update: Update): number {
  switch (update.kind) {
    case 'progress':
    case 'step':
      return update.position
    case 'waiting':
      return update.minTtl ?? 0
    case 'delayed':
      return update.delay
    case 'requeued':
      return update.ttl
    default:
      return 0
  }
}

/** Names the amount and the map of an update by its kind. The members are spelled out, because a spread is slow. */
export function updateOf({
  kind,
  agent,
  id,
  sequence,
  attempt,
  worker,
  amount,
  setbacks,
  code,
  data
}: WireUpdate): Update {
  switch (kind) {
    case 'progress':
    case 'step':
      return { kind, agent, id, sequence, attempt, worker, code, data, position: amount, facts: setbacks }
    case 'notified':
    case 'spent':
    case 'budgeted':
    case 'counted':
      return { kind, agent, id, sequence, attempt, worker, code, data, facts: setbacks }
    case 'purged':
    case 'woken':
      return { kind, agent, id, sequence, attempt, worker, code, data }
    case 'waiting':
      return { kind, agent, id, sequence, attempt, worker, code, data, setbacks, minTtl: amount }
    case 'delayed':
      return { kind, agent, id, sequence, attempt, worker, code, data, setbacks, delay: amount }
    case 'requeued':
      return { kind, agent, id, sequence, attempt, worker, code, data, setbacks, ttl: amount }
    default:
      return { kind, agent, id, sequence, attempt, worker, code, data, setbacks }
  }
}

/** Values are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeCommand(bytes: Uint8Array): Command {
  const input = new ByteReader(bytes)
  const version = input.number(COMMAND_VERSION, 1)
  const time = input.number()
  const limits = {
    backlog: input.number(),
    backlogBytes: input.number(),
    retention: input.number(),
    finishedBytes: input.number(),
    ttl: input.number(),
    progressBytes: version > 1 ? input.number() : Number.POSITIVE_INFINITY,
    hasRules: version > 2 && input.number(1) === 1
  }
  const items: Command['items'][number][] = []
  const text = (): string => readText(input)
  const repeating = { id: new Repeating(readText), facts: new Repeating(readSetbacks) }
  let agent = ''
  let worker = ''
  while (!input.done) {
    const tag = input.number()
    if (tag === Tag.batch || tag === Tag.tick) {
      const tick = tag === Tag.tick ? readTick(input) : undefined
      const owner = text()
      const zone = text()
      const { attributes, jobs } = decodeBatch(input.bytes(input.left))
      for (const job of jobs) items.push({ kind: 'job', owner, zone, tick, attributes, job })
    } else if (tag === Tag.schedule) items.push(readScheduleChange(input))
    else if (tag === Tag.address) {
      agent = text()
      worker = text()
    } else if (tag === Tag.worker)
      items.push({ kind: 'worker', agent: text(), peer: text(), present: input.number(1) === 1 })
    else if (tag === Tag.pause) items.push({ kind: 'pause', agent: text(), type: text(), owner: text() })
    else if (tag === Tag.limit) items.push({ kind: 'limit', limit: parse(LIMIT, readMap(input), 'limit') })
    else if (tag === Tag.lift) items.push({ kind: 'lift', selector: parse(HOLD_SELECTOR, readMap(input), 'selector') })
    else if (tag === Tag.reach) items.push({ kind: 'reach', flow: text(), reach: input.number() })
    else items.push(readUpdate(input, tag, agent, worker, repeating))
  }
  return { version, time, limits, items }
}

function readUpdate(
  input: ByteReader,
  tag: number,
  agent: string,
  worker: string,
  repeating: { id: Repeating<string>; facts: Repeating<ReturnType<typeof readSetbacks>> }
): Update {
  const kind = UPDATE_KINDS[tag - (tag < UpdateTag.byAlias ? UpdateTag.byId : UpdateTag.byAlias)]
  if (kind === undefined) throw malformed('a section')
  const id = repeating.id.read(input)
  const sequence = input.number()
  const attempt = input.number()
  const amount = input.number()
  const setbacks = kind === 'progress' ? repeating.facts.read(input) : readSetbacks(input)
  const code = readCode(input)
  const data = readDataOf(input, code)
  return updateOf({ kind, agent, id, sequence, attempt, worker, amount, setbacks, code, data })
}

function readSetbacks(input: ByteReader): Record<string, unknown> | undefined {
  const setbacks = readMap(input)
  // All setbacks are optional and most are absent, so it is faster to visit the members than the table.
  for (const name in setbacks) SETBACK_FIELDS.get(name)?.decode(setbacks[name])
  return setbacks
}
