/** Formats and parses server-sent event ids, which let a subscriber resume. */

import { MeshError } from '../errors.ts'
import { MAX_OFFSETS } from './constants.ts'

/** A reader's offset in one publisher's log. */
export interface EventOffset {
  readonly publisher: string
  readonly epoch: number
  readonly sequence: number
}

/** A reader's offsets for all publishers that it has received from. */
export interface Progress {
  /** Subscription start in wall-clock ms. Unlisted publishers are read from this time. */
  readonly since: number
  readonly places: readonly EventOffset[]
}

const PLACE = /^([A-Za-z0-9]{1,128})\.([0-9a-z]{1,11})\.([0-9a-z]{1,11})$/

/** The id of an event: `<since>,<publisher>.<epoch>.<sequence>,…`, numbers in base 36. */
export function formatProgress({ since, places }: Progress): string {
  let text = since.toString(36)
  for (const { publisher, epoch, sequence } of places) {
    text += `,${publisher}.${epoch.toString(36)}.${sequence.toString(36)}`
  }
  return text
}

/** Throws `ERR_MALFORMED` for an invalid id. */
export function parseProgress(id: string): Progress {
  const [since = '', ...rest] = id.split(',')
  const places = rest.map((text) => {
    const [, publisher, epoch, sequence] = PLACE.exec(text) ?? []
    return { publisher: publisher!, epoch: numberOf(epoch), sequence: numberOf(sequence) }
  })
  if (places.length > MAX_OFFSETS) throw noId()
  return { since: numberOf(since), places }
}

function numberOf(text = ''): number {
  const value = /^[0-9a-z]+$/.test(text) ? Number.parseInt(text, 36) : Number.NaN
  if (!Number.isSafeInteger(value)) throw noId()
  return value
}

function noId(): MeshError {
  return new MeshError('ERR_MALFORMED', 'Invalid last event id. Pass the id of an event received from this mesh.')
}
