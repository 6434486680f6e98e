/** The formats of tenants, limits, budgets and usage. */

import * as b from '../envelope/control/binary-fields.ts'
import * as f from '../envelope/control/fields.ts'
import { MAX_ID_BYTES } from '../envelope/header/header-layout.ts'
import {
  EACH_TENANT,
  MAX_AMOUNT,
  MAX_LABEL_CHARS,
  MAX_PERIOD_MS,
  MAX_RESOURCE_BYTES,
  MAX_RESOURCES,
  MAX_TENANT_BYTES,
  MAX_TEXT_BYTES
} from './constants.ts'

/** Amounts by resource. They may be fractions. */
export type Amounts = readonly (readonly [resource: string, amount: number])[]

const AMOUNT = f.number(0, MAX_AMOUNT)

export const AMOUNTS: f.Field<Amounts> = f.list(f.tuple(f.name(MAX_RESOURCE_BYTES), AMOUNT), MAX_RESOURCES)

/** A number that may be a fraction, as its shortest decimal text. */
export const DECIMAL: b.BinaryField<number> = b.convert(b.name(32), {
  decode: (text) => f.parse(f.number(0), Number(text), 'amount'),
  encode: String
})

/** `max` bounds the number of resources. */
export function binaryAmounts(max?: number): b.BinaryField<Amounts> {
  return b.list(b.pair(b.name(MAX_RESOURCE_BYTES), DECIMAL), max)
}

export const ON_KEY = ['queue', 'skip', 'replace', 'restart'] as const

export const TERMS = f.map({
  tenant: f.optional(f.refine(f.name(MAX_TENANT_BYTES), 'the name of one tenant', (name) => name !== EACH_TENANT)),
  budget: f.optional(AMOUNTS),
  onKey: f.optional(f.oneOf(ON_KEY)),
  maxDelay: f.optional(f.integer(0, 2 ** 41))
})

/** The options of a submission that say when it may run, and what it may use. */
export type Terms = Readonly<f.Infer<typeof TERMS>>

/** What one call of a step's function has used. */
export const STEP_USAGE = b.struct({
  used: binaryAmounts(2 * MAX_RESOURCES),
  /** The estimate that the leader has granted, and when by its clock. */
  granted: binaryAmounts(MAX_RESOURCES),
  grantedAt: b.count,
  /** The provider has refused the call, and wants no other for this many ms. */
  holdMs: b.count
})

export type StepUsage = Readonly<b.Infer<typeof STEP_USAGE>>

const LABEL = f.optional(f.chars(MAX_LABEL_CHARS))

/** A call may report other resources than it has estimated. */
export const CALL_AMOUNTS: f.Field<Amounts> = f.list(
  f.tuple(f.name(MAX_RESOURCE_BYTES), f.number(0)),
  2 * MAX_RESOURCES
)

/** A `StepUsage` in an update. `used` replaces `granted`, which is what the call has counted so far. */
export const REPORTED_USAGE = f.map({
  /** The key of the step. */
  key: f.text(MAX_TEXT_BYTES),
  used: CALL_AMOUNTS,
  granted: CALL_AMOUNTS,
  grantedAt: f.count,
  holdMs: f.count,
  /** Set unless the function has thrown. */
  state: f.optional(f.oneOf(['running', 'returned'])),
  provider: LABEL,
  /** The stem of the step's name, and what the call has reported without having an estimate for it. */
  stem: LABEL,
  unestimated: f.optional(AMOUNTS)
})

export type ReportedUsage = Readonly<f.Infer<typeof REPORTED_USAGE>>

/**
 * An estimate that the user has not made. It delays a step, but never fails one. `reserved` is kept free while the call
 * runs, and `assumed` counts if the call never reports.
 */
export type Guess = readonly [resource: string, reserved: number, assumed: number]

/** A step asks for its estimate. `key` is that of the step, and `nonce` identifies the call of its function. */
export const ESTIMATE = {
  key: f.name(64),
  nonce: f.count,
  uses: AMOUNTS,
  /** A step around it has an estimate. */
  isNested: f.optional(f.flag),
  guesses: f.optional(f.list<Guess>(f.tuple(f.name(MAX_RESOURCE_BYTES), AMOUNT, AMOUNT), MAX_RESOURCES)),
  /** Set for the call of a model. Such a step has no nested calls, and is never free. */
  provider: LABEL
}

export type Estimate = Readonly<f.MapShape<typeof ESTIMATE>>

export type AcquireReply =
  /** `uses` is what the call counts unless it reports otherwise. */
  | { readonly status: 'granted'; readonly at: number; readonly uses: Amounts }
  /** If it `stays`, the job is not parked. `pollMs` is set if no `proceed` will follow. */
  | { readonly status: 'wait'; readonly stays: boolean; readonly pollMs?: number }
  | { readonly status: 'refused'; readonly code: 'ERR_BUDGET_EXCEEDED' | 'ERR_CONFIG'; readonly why: string }

export const SELECTOR = {
  agent: f.optional(f.name(MAX_ID_BYTES)),
  type: f.optional(f.name(MAX_ID_BYTES)),
  tenant: f.optional(f.name(MAX_TENANT_BYTES)),
  resource: f.optional(f.name(MAX_RESOURCE_BYTES))
}

export type Selector = Readonly<f.MapShape<typeof SELECTOR>>

/** With `withShared`, an `agent` also covers the holds that all agents share. */
export const HOLD_SELECTOR = f.map({ ...SELECTOR, withShared: f.optional(f.flag) })

export type HoldSelector = Readonly<f.Infer<typeof HOLD_SELECTOR>>

export const SETTINGS = f.map({
  concurrency: f.optional(f.integer(1)),
  rate: f.optional(f.number(Number.MIN_VALUE, MAX_AMOUNT)),
  per: f.optional(f.integer(1, MAX_PERIOD_MS)),
  weight: f.optional(f.number(0.001, 1_000))
})

export type Settings = Readonly<f.Infer<typeof SETTINGS>>

export const LIMIT = f.map({ ...SELECTOR, settings: f.optional(SETTINGS), owner: f.string })

/** In a change, a limit without `settings` is deleted. Its `owner` pays for it, and has no other right to it. */
export type Limit = Readonly<f.Infer<typeof LIMIT>>

export type LimitChange = { readonly kind: 'limit'; readonly limit: Limit }

/** Ends the holds that the selector covers. */
export type HoldChange = { readonly kind: 'lift'; readonly selector: HoldSelector }
