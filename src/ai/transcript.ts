/** The value of a unit: everything that the result of one SDK call shows. */

import { isNativeError } from 'node:util/types'
import { DefaultGeneratedFile, type GenerateTextResult, type LanguageModelUsage, type ToolSet } from 'ai'
import { MAX_STEP_BYTES } from '../../protocols/replicated-jobs/constants.ts'
import type { Value } from '../../protocols/replicated-jobs/messages.ts'
import { decodeStepError, encodeStepError } from '../jobs/worker/step-error.ts'
import { decodeStepValue, encodeStepValue } from '../jobs/worker/step-value.ts'
import type { ResultPart } from './sdk-types.ts'

type Result = GenerateTextResult<ToolSet, never, never>

export interface Summary extends Pick<Result, 'finishReason' | 'rawFinishReason'> {
  readonly stoppedBy: Result['stoppedBy'] | undefined
  /** The data of each round, without the contexts, which belong to the handler. */
  readonly rounds: readonly object[]
  /** The results of the tools that were approved after an earlier call. */
  readonly firstMessages: Result['responseMessages']
  readonly totalUsage: LanguageModelUsage
  /** The text for `output` to parse, or its result if an agent has chosen it for this call. Undefined without an output. */
  readonly output: { readonly text: string } | { readonly value: unknown } | undefined
}

/** A call that has failed or was stopped has only parts. */
export interface Transcript {
  readonly parts?: readonly ResultPart[] | undefined
  readonly summary?: Summary | undefined
}

/** A result has each text several times, so `texts` has the long ones, and markers refer to them. */
export interface StoredTranscript {
  readonly texts: readonly string[]
  readonly parts?: unknown
  /** It is encoded once more, because a replay that only reads the stream would spend most of its time on it. */
  readonly summary?: ReturnType<typeof encodeStepValue> | { readonly plain: unknown } | undefined
}

const MIN_SHARED_CHARS = 48
/** The key of a marker. */
const MARKER = '\0'

type Marker =
  | readonly ['text', number]
  | readonly ['error', Value]
  | readonly ['url', string]
  | readonly ['date', number]
  | readonly ['file', ConstructorParameters<typeof DefaultGeneratedFile>[0], type: string | undefined]
  | readonly ['object', [string, unknown][]]

/** Throws for a cycle. */
export function packTranscript(transcript: Transcript): StoredTranscript {
  const texts = new Map<string, number>()
  const mark = (...marker: Marker): object => ({ [MARKER]: marker })
  const pack = (value: unknown): unknown => {
    if (typeof value === 'string' && value.length >= MIN_SHARED_CHARS)
      return mark('text', texts.get(value) ?? texts.set(value, texts.size).size - 1)
    if (typeof value !== 'object' || value === null) return value
    if (Array.isArray(value)) return value.map(pack)
    if (value instanceof Error || isNativeError(value)) return mark('error', encodeStepError(value))
    // The decoder is much faster without dates.
    if (value instanceof Date) return mark('date', value.getTime())
    if (value instanceof URL) return mark('url', value.href)
    if (value instanceof DefaultGeneratedFile) {
      const { base64: data, mediaType, providerMetadata } = value
      return mark('file', pack({ data, mediaType, providerMetadata }) as never, Reflect.get(value, 'type'))
    }
    if (!isPlain(value)) return value
    const fields = Object.entries(value).map(([key, field]): [string, unknown] => [key, pack(field)])
    return MARKER in value ? mark('object', fields) : Object.fromEntries(fields)
  }
  const [parts, summary] = [pack(transcript.parts), transcript.summary && pack(transcript.summary)]
  return { texts: [...texts.keys()], parts, summary: summary === undefined ? undefined : encoded(summary) }
}

/** The unit cannot store a summary that stays plain, so a replay goes through its rounds again. */
function encoded(summary: unknown): StoredTranscript['summary'] {
  try {
    return encodeStepValue(summary, 'result', MAX_STEP_BYTES)
  } catch {
    return { plain: summary }
  }
}

/** Restores one member, because a replay often needs only one of them. */
export function unpack<Key extends keyof Transcript>(stored: StoredTranscript, key: Key): Transcript[Key] {
  const restore = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value
    if (Array.isArray(value)) return value.map(restore)
    if (!isPlain(value)) return value
    const marker = (value as { [MARKER]?: Marker })[MARKER]
    if (marker === undefined) return restoreObject({ ...value })
    if (marker[0] === 'text') return stored.texts[marker[1]]
    if (marker[0] === 'error') return decodeStepError(marker[1])
    if (marker[0] === 'date') return new Date(marker[1])
    if (marker[0] === 'url') return new URL(marker[1])
    if (marker[0] === 'object') return restoreObject(Object.fromEntries(marker[1]))
    return Object.assign(new DefaultGeneratedFile(restore(marker[1]) as never), marker[2] && { type: marker[2] })
  }
  // The copy already has every key, so even `__proto__` is assigned as an ordinary field.
  const restoreObject = (copy: Record<string, unknown>): object => {
    for (const name of Object.keys(copy)) copy[name] = restore(copy[name])
    return copy
  }
  const { parts, summary } = stored
  if (key === 'parts' || summary === undefined) return restore(key === 'parts' ? parts : undefined) as Transcript[Key]
  return restore(
    'plain' in summary ? summary.plain : decodeStepValue(summary.value, summary.byteTypes)
  ) as Transcript[Key]
}

function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null
}
