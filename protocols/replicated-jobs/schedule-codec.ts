/** Encodes and decodes the parts of commands and snapshots that concern schedules. */

import type { ByteReader } from '../envelope/bytes/bytes.ts'
import { SCHEDULE, SCHEDULE_CHANGE, type ScheduleChange, TICK } from './messages.ts'

export const { read: readTick, write: writeTick } = TICK
export const { read: readSchedule, write: writeSchedule } = SCHEDULE
export const writeScheduleChange = SCHEDULE_CHANGE.write

export function readScheduleChange(input: ByteReader): ScheduleChange {
  return { kind: 'schedule', ...SCHEDULE_CHANGE.read(input) }
}
