/** Formats and parses server-sent event ids, which let a subscriber resume. */

import { MeshError } from '../errors.ts'
import { MAX_OFFSETS } from './constants.ts'

/** A reader's offset in one publisher's log. */
export interface EventOffset {
  readonly publisher: string
  readonly epoch: number
  readonly sequence: number
  /** The publisher's process run at this offset, which reveals a restored log. */
  readonly run?: number | undefined
}

/** A reader's offsets for all publishers that it has received from. */
export interface Progress {
  /** Subscription start in wall-clock ms. Unlisted publishers are read from this time. */
  readonly since: number
  /** Nodes that left up to this wall-clock time are accounted for. Defaults to `since`. */
  readonly checked?: number | undefined
  readonly places: readonly EventOffset[]
  /** The offset in the log of the replicated publications. */
  readonly replicated?: Pick<EventOffset, 'epoch' | 'sequence'> | undefined
}

const PLACE = /^([A-Za-z0-9]{1,128})\.([0-9a-z]{1,11})\.([0-9a-z]{1,11})$/

/** Annotations have the form of offsets, with a key that starts with a zero. No peer ID does. */
const ANNOTATION = '0'
const CHECKED = `${ANNOTATION}t`
const REPLICATED = `${ANNOTATION}g`

/** The id of an event: `<since>,<publisher>.<epoch>.<sequence>,…`, numbers in base 36. */
export function formatProgress({ since, checked, places, replicated }: Progress): string {
  let text = since.toString(36)
  for (const { publisher, epoch, sequence, run } of places) {
    text += entry(publisher, epoch, sequence)
    if (run !== undefined) text += entry(runKey(publisher), run, sequence)
  }
  if (replicated !== undefined) text += entry(REPLICATED, replicated.epoch, replicated.sequence)
  return checked === undefined ? text : text + entry(CHECKED, checked, 0)
}

/** Throws `ERR_MALFORMED` for an invalid id. */
export function parseProgress(id: string): Progress {
  const [since = '', ...rest] = id.split(',')
  const offsets: EventOffset[] = []
  const annotations = new Map<string, { value: number; sequence: number }>()
  for (const text of rest) {
    const [, key = '', first, second] = PLACE.exec(text) ?? []
    const value = numberOf(first)
    const sequence = numberOf(second)
    if (key.startsWith(ANNOTATION)) annotations.set(key, { value, sequence })
    else offsets.push({ publisher: key, epoch: value, sequence })
  }
  if (offsets.length > MAX_OFFSETS) throw noId()
  const places = offsets.map((offset) => {
    const run = annotations.get(runKey(offset.publisher))
    // Clients keep their ids. In one that 0.1.0 has issued, an offset may have moved past its annotation.
    return run?.sequence === offset.sequence ? { ...offset, run: run.value } : offset
  })
  const group = annotations.get(REPLICATED)
  const replicated = group && { replicated: { epoch: group.value, sequence: group.sequence } }
  const progress = { since: numberOf(since), places, ...replicated }
  const checked = annotations.get(CHECKED)?.value
  return checked === undefined ? progress : { ...progress, checked }
}

function entry(key: string, value: number, sequence: number): string {
  return `,${key}.${value.toString(36)}.${sequence.toString(36)}`
}

function runKey(publisher: string): string {
  return `${ANNOTATION}r${publisher.slice(-6)}`
}

function numberOf(text = ''): number {
  const value = /^[0-9a-z]+$/.test(text) ? Number.parseInt(text, 36) : Number.NaN
  if (!Number.isSafeInteger(value)) throw noId()
  return value
}

function noId(): MeshError {
  return new MeshError('ERR_MALFORMED', 'Invalid last event id. Pass the id of an event received from this mesh.')
}
