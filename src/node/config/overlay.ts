/** Validation of the `overlay` option. */

import * as v from 'valibot'
import { flag, whole } from '../../base/config-schema.ts'

const integer = (min: number, max: number) => v.exactOptional(whole('', min, max))

const SHAPE =
  "must be 'auto' or an object whose type is 'full-mesh', 'hyparview', 'client-server' or 'tree', with that type's parameters"

/** The ranges exclude degenerate overlays: tiny views form chains, and huge views are no longer partial. */
export const overlay = v.union(
  [
    v.literal('auto'),
    v.variant('type', [
      v.strictObject({ type: v.literal('full-mesh') }),
      v.strictObject({
        type: v.literal('hyparview'),
        fanout: integer(1, 64),
        activeView: integer(3, 64),
        passiveView: integer(3, 1_024),
        activeWalk: integer(1, 16),
        passiveWalk: integer(0, 16)
      }),
      v.strictObject({
        type: v.literal('client-server'),
        server: v.exactOptional(flag),
        pool: integer(1, 64)
      }),
      v.strictObject({ type: v.literal('tree'), fanout: integer(1, 64), depth: integer(1, 32) })
    ])
  ],
  SHAPE
)
