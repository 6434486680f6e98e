/** Supplies a run's machine with the codecs and policies that live outside `core/`. */

import { getHeapStatistics } from 'node:v8'
import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import { encodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { DEFAULT_MAX_DURATION_MS, DRAIN_TIMEOUT_MS } from '../../agent/handlers/handler-queue.ts'
import { stepDelay } from '../../agent/handlers/step-options.ts'
import { keyOf } from '../../agent/handlers/steps.ts'
import { ATTEMPT_OVER } from '../../agent/work-item.ts'
import type { Random } from '../../base/core/machine.ts'
import type { Clock } from '../../base/ports.ts'
import { failedAtOf } from '../../messaging/step.ts'
import { isWrongArgument } from '../../messaging/wrong-argument.ts'
import type { RunEnvironment } from '../core/run/ports.ts'
import { PartBuffer } from './part-buffer.ts'
import { decodeStepError } from './step-error.ts'
import { decodeStepValue, encodeStepValue } from './step-value.ts'

/** About 16,000 waiting runs. */
const MAX_OUTSIDE_BYTES = 512 * 2 ** 20

/** The runs of one worker share it. */
export function runEnvironment(clock: Clock, random: Random, messageBytes: number): RunEnvironment {
  return {
    messageBytes,
    waitingBytes: 0,
    maxOutsideBytes: Math.min(MAX_OUTSIDE_BYTES, getHeapStatistics().heap_size_limit / 4),
    defaultMaxDuration: DEFAULT_MAX_DURATION_MS,
    drainTimeout: DRAIN_TIMEOUT_MS,
    attemptOver: ATTEMPT_OVER,
    noValue: NO_VALUE,
    wallTime: () => clock.now(),
    keyOf,
    keepParts: () => new PartBuffer(),
    encodeEntry: encodeStep,
    encodeValue: (value, name) => encodeStepValue(value, `value of step "${name}"`, messageBytes),
    decodeValue: decodeStepValue,
    decodeNotification: ({ data, code }) => readDataCopy(data, 0, code),

    decodeError: decodeStepError,
    isWrongArgument,
    failedAt: failedAtOf,
    retryDelay: (spec, failures, error, now) => stepDelay(spec, failures, error, now, random)
  }
}
