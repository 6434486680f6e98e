/** Encodes and decodes the commands in the log of the topics group. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { COMMAND_VERSION } from './constants.ts'
import {
  readChanges,
  readFingerprint,
  readList,
  readSpans,
  readText,
  writeChanges,
  writeFingerprint,
  writeList,
  writeSpans
} from './fields.ts'
import type { Command, Section } from './messages.ts'

const KINDS = ['batch', 'attach', 'detach', 'save', 'progress', 'evict', 'forget'] as const
/** The tags from this one on need version 2. */
const FIRST_NEW_TAG = 5

/** `size` is an estimate of the result's length. */
export function encodeCommand({ time, run, retention, sections }: Command, size = 256): Uint8Array {
  const version = sections.some(({ kind }) => KINDS.indexOf(kind) >= FIRST_NEW_TAG) ? COMMAND_VERSION : 1
  const out = new ByteWriter(size).number(version).number(time).number(run)
  out.number(retention.age).number(retention.bytes)
  writeList(out, sections, (section) => writeSection(out.number(KINDS.indexOf(section.kind)), section))
  return out.view()
}

function writeSection(out: ByteWriter, section: Section): void {
  if (section.kind === 'batch') {
    writeSpans(out.text(section.publisher).number(section.session).number(section.serial), section.spans)
    writeList(out, section.fingerprints, ([index, fingerprint]) => writeFingerprint(out.number(index), fingerprint))
    out.bytes(section.batch)
    return
  }
  if (section.kind === 'evict') {
    writeSpans(out.number(section.first).text(section.publisher), section.spans)
    writeList(out, section.indexes, (index) => out.number(index))
    out.bytes(section.batch)
    return
  }
  if (section.kind === 'forget') {
    writeList(out, section.fingerprints, (fingerprint) => writeFingerprint(out, fingerprint))
    return
  }
  out.text(section.consumer)
  switch (section.kind) {
    case 'attach':
      out.text(section.member).text(section.name).text(section.pattern).text(section.queue)
      out.number(Number(section.durable)).number((section.after ?? -1) + 1)
      break
    case 'detach':
      out.text(section.member).number(Number(section.forget))
      break
    case 'save':
      writeChanges(out.text(section.member), section.changes)
      break
    case 'progress':
      out.number(section.read)
      for (const list of [section.opened, section.closed]) writeList(out, list, (one) => out.number(section.read - one))
      writeList(out, section.early, (one) => out.number(one))
      out.number(section.missed)
  }
}

/** A batch is a view of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeCommand(bytes: Uint8Array): Command {
  const input = new ByteReader(bytes)
  const tags = input.number(COMMAND_VERSION, 1) === 1 ? FIRST_NEW_TAG : KINDS.length
  const command = {
    time: input.number(),
    run: input.number(),
    retention: { age: input.number(), bytes: input.number() },
    sections: readList(input, () => readSection(input, tags))
  }
  input.end()
  return command
}

function readSection(input: ByteReader, tags: number): Section {
  const kind = KINDS[input.number(tags - 1)]!
  const text = (): string => readText(input)
  const flag = (): boolean => input.number(1) === 1
  switch (kind) {
    case 'batch':
      return {
        kind,
        publisher: text(),
        session: input.number(),
        serial: input.number(),
        spans: readSpans(input),
        fingerprints: readList(input, () => [input.number(), readFingerprint(input)] as const),
        batch: input.bytes(input.left)
      }
    case 'evict': {
      const fields = { kind, first: input.number(), publisher: text(), spans: readSpans(input) }
      return { ...fields, indexes: readList(input, () => input.number()), batch: input.bytes(input.left) }
    }
    case 'forget':
      return { kind, fingerprints: readList(input, () => readFingerprint(input)) }
    case 'attach':
      return {
        kind,
        consumer: text(),
        member: text(),
        name: text(),
        pattern: text(),
        queue: text(),
        durable: flag(),
        after: readOptional(input)
      }
    case 'detach':
      return { kind, consumer: text(), member: text(), forget: flag() }
    case 'save':
      return { kind, consumer: text(), member: text(), changes: readChanges(input) }
    case 'progress': {
      const [consumer, read] = [text(), input.number()]
      const sequences = (): number[] => readList(input, () => read - input.number(read))
      const [opened, closed, early] = [sequences(), sequences(), readList(input, () => input.number())]
      return { kind, consumer, read, opened, closed, early, missed: input.number() }
    }
  }
}

function readOptional(input: ByteReader): number | undefined {
  const value = input.number()
  return value === 0 ? undefined : value - 1
}
