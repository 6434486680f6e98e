/** Encodes the membership entry that tells new publishers which queue groups are between members. */

import { MAX_VALUE_BYTES } from '../../../protocols/overlay/constants.ts'
import { isPattern } from './interest.ts'

/** A pattern whose last at-least-once member has left. `ends` is when collecting ends, in the announcer's steady time. */
export type AnnouncedVacancy = readonly [queue: string, pattern: string, ends: number]

const MAX_VACANCIES = 256
const MAX_QUEUE_LENGTH = 128
/** The most that MessagePack adds to the two strings of a vacancy. */
const OVERHEAD_BYTES = 17

/** The first vacancies that fit into one entry. */
export function fittingVacancies(vacancies: readonly AnnouncedVacancy[]): AnnouncedVacancy[] {
  let size = OVERHEAD_BYTES
  return vacancies.slice(0, MAX_VACANCIES).filter(([queue, pattern]) => {
    size += Buffer.byteLength(queue + pattern) + OVERHEAD_BYTES
    return size <= MAX_VALUE_BYTES
  })
}

/** Parses an entry, and skips its invalid items. */
export function readVacancies(value: unknown): AnnouncedVacancy[] {
  if (!Array.isArray(value)) return []
  return value.slice(0, MAX_VACANCIES).filter((item): item is AnnouncedVacancy => {
    if (!Array.isArray(item)) return false
    const [queue, pattern, ends] = item
    if (typeof queue !== 'string' || queue.length === 0 || queue.length > MAX_QUEUE_LENGTH) return false
    return Number.isSafeInteger(ends) && isPattern(pattern)
  })
}
