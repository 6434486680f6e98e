import * as v from 'valibot'
import type { SigningAlgorithm } from '../../../protocols/keys/messages.ts'
import { flag, nonEmpty } from '../../base/config-schema.ts'
import { protectionOf } from '../../base/core/protection.ts'
import { validatePattern } from '../../base/core/topic.ts'
import type { Duration } from '../../base/units.ts'
import type { PolicyRule } from '../../security/core/policy.ts'
import type { CertificateOptions } from '../../security/roles/types.ts'
import { type ConnectionConfig, type ConnectionOptions, connections } from './connections.ts'

/** The `security` option: keys, required message protection and connection filtering. Times are in ms. */
export interface SecurityOptions {
  /**
   * Decrypts the identity file in `dataDir`, and encrypts it if it is not yet encrypted. At least 8 characters. The CLI
   * reads it from `PHOENIX_PASSPHRASE`. Without it, only file permissions protect the identity.
   */
  passphrase?: string | undefined
  /** The agents' signature algorithm: Ed25519, or ECDSA with P-256 and SHA-256. Default `'ed25519'`. */
  algorithm?: SigningAlgorithm | undefined
  /** How often agent keys are rotated. Default 604,800,000 (7 days), as for signed prekeys in X3DH, §3.2. */
  rotateAfter?: Duration | undefined
  /**
   * How long a key stays valid after rotation. After that it verifies only retained publications.
   * Default 86,400,000 (24 hours), the same as `limits.idRetention`.
   */
  overlap?: Duration | undefined
  /** The tolerated difference between node clocks. A larger one emits `clock-skew`. Default 60,000. */
  clockSkew?: Duration | undefined
  /**
   * Required message protection, such as `{ type: 'order.>', to: 'bank', sign: true, encrypt: true }`. `type` and `to`
   * (an agent name or topic) use subscription patterns and match everything if omitted. All matching rules apply. The
   * node protects outgoing messages accordingly and rejects incoming messages that lack the protection.
   */
  policy?: readonly PolicyRule[] | undefined
  /** An X.509 certificate that gives this node a role, and the authorities whose certificates admit its peers. */
  certificate?: CertificateOptions | undefined
  /** Connection filters and limits. */
  connections?: ConnectionOptions | undefined
}

export interface SecurityConfig {
  readonly passphrase: string | undefined
  readonly algorithm: SigningAlgorithm
  readonly rotateAfter: number
  readonly overlap: number
  readonly clockSkew: number
  readonly policy: readonly PolicyRule[]
  readonly certificate?: Readonly<CertificateOptions> | undefined
  readonly connections: ConnectionConfig
}

const PASSPHRASE = 'must be a string of at least 8 characters'

const ms = (min: number) => {
  const message = `must be a whole number of milliseconds, at least ${min}`
  return v.pipe(v.number(message), v.safeInteger(message), v.minValue(min, message))
}

const PATTERN = 'must be a pattern such as order.* or order.>'
const pattern = v.optional(v.pipe(v.string(PATTERN), v.check(isPattern, PATTERN)))
const protection = v.optional(flag)

const rule = v.pipe(
  v.strictObject(
    { type: pattern, to: pattern, sign: protection, authenticate: protection, encrypt: protection },
    'must be an object with type, to, sign, authenticate, encrypt'
  ),
  v.check((given) => protectionOf(given) !== 0, 'must require at least one of sign, authenticate and encrypt')
)

const PEM = 'must be a PEM string or the path of a PEM file'
const pem = nonEmpty(PEM)

const certificate = v.pipe(
  v.strictObject(
    {
      cert: pem,
      key: pem,
      ca: v.optional(pem),
      crl: v.optional(pem),
      transitional: v.optional(flag, false)
    },
    ({ expected }) => (expected === 'Object' ? 'must be an object with cert and key' : PEM)
  ),
  v.forward(
    v.check(({ ca, crl }) => crl === undefined || ca !== undefined, 'must be given with crl'),
    ['ca']
  )
)

export const security = v.pipe(
  v.strictObject(
    {
      passphrase: v.optional(v.pipe(v.string(PASSPHRASE), v.minLength(8, PASSPHRASE))),
      algorithm: v.optional(v.picklist(['ed25519', 'p256'], 'must be ed25519 or p256'), 'ed25519'),
      rotateAfter: v.optional(ms(1_000), 604_800_000),
      overlap: v.optional(ms(1_000), 86_400_000),
      clockSkew: v.optional(ms(0), 60_000),
      policy: v.optional(v.array(rule, 'must be a list of rules'), []),
      certificate: v.optional(certificate),
      connections: v.optional(connections, {})
    },
    'must be an object'
  ),
  v.transform(({ passphrase, ...rest }) => ({ ...rest, passphrase }))
)

function isPattern(text: string): boolean {
  try {
    validatePattern(text)
    return true
  } catch {
    return false
  }
}
