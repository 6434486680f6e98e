import { isUint8Array } from 'node:util/types'
import { MeshError } from '../../errors.ts'
import { containerOf } from '../bytes/realm.ts'
import type { Message } from './message.ts'
import { isExtensionName, isMediaType, isTimestamp, isUri, isUriReference } from './syntax.ts'
import { CHARACTERISTICS } from './taxonomy.ts'
import { parseTraceparent, parseTracestate } from './trace.ts'

/**
 * Message validation. Unknown members of structured attributes are kept for forward compatibility. Unknown top-level
 * attributes are rejected, because they belong in `extensions`.
 */

/** Names that `extensions` may not use, because CloudEvents, tracing or the JSON and Protobuf mappings need them. */
export const RESERVED_NAMES: ReadonlySet<string> = new Set([
  'specversion',
  'id',
  'source',
  'type',
  'subject',
  'time',
  'datacontenttype',
  'dataschema',
  'data',
  'schemaurl',
  'traceparent',
  'tracestate',
  'phoenixcausality',
  'phoenixdelivery',
  'phoenixrouting',
  'phoenixsecurity',
  'phoenixqos',
  'phoenixdata',
  'phoenixtime'
])

interface Rule {
  readonly check: (value: unknown) => boolean
  /** Describes a valid value, for the error message. */
  readonly must: string
}

const rule = (must: string, check: (value: unknown) => boolean): Rule => ({ must, check })
const string = (must: string, check: (text: string) => boolean): Rule =>
  rule(must, (value) => typeof value === 'string' && check(value))
/** A rule that caches the last valid string, for attributes that consecutive messages usually share. */
const repeated = (must: string, check: (text: string) => boolean): Rule => {
  let passed: string | undefined
  return string(must, (text) => {
    if (text === passed) return true
    if (!check(text)) return false
    passed = text
    return true
  })
}
const oneOf = (...allowed: readonly unknown[]): Rule =>
  rule(`one of ${allowed.join(', ')}`, (value) => allowed.includes(value))

const TEXT = string('text', () => true)
const NAME = string('a non-empty string', (text) => text !== '')
const FLAG = oneOf(true, false)
const COUNT = rule('a non-negative integer', isCount)
const DURATION = rule('a finite, non-negative number', (value) => Number.isFinite(value) && (value as number) >= 0)
const COUNTERS = rule(
  'an object of non-negative integers',
  (value) => isPlain(value) && Object.values(value).every(isCount)
)

/** Rules for scalar attributes. */
const SCALARS: Readonly<Record<string, Rule>> = {
  specversion: oneOf('1.0'),
  id: NAME,
  source: repeated('a non-empty URI reference (RFC 3986)', isUriReference),
  type: NAME,
  subject: NAME,
  time: repeated('a time (RFC 3339)', isTimestamp),
  datacontenttype: repeated('a media type (RFC 2046)', isMediaType),
  dataschema: repeated('a URI (RFC 3986)', isUri)
}

const REQUIRED = ['specversion', 'id', 'source', 'type', 'time'] as const

/** Rules for the known members of structured attributes. */
const STRUCTURES: Readonly<Record<string, Readonly<Record<string, Rule>>>> = {
  trace: {
    traceparent: string('a W3C traceparent', (text) => parseTraceparent(text) !== undefined),
    tracestate: string('a W3C tracestate', (text) => (parseTracestate(text)?.length ?? 0) > 0)
  },
  causality: { clock: COUNTERS, dependencies: COUNTERS },
  guarantee: {
    mode: oneOf(...CHARACTERISTICS.delivery),
    timeout: DURATION,
    retryStrategy: oneOf('fixed', 'linear', 'exponential'),
    maxRetries: COUNT,
    retryDelay: DURATION,
    maxRetryDelay: DURATION,
    retryFor: DURATION,
    explicit: rule(
      'a list of names',
      (names) => Array.isArray(names) && names.every((name) => typeof name === 'string')
    ),
    ordering: oneOf(...CHARACTERISTICS.ordering),
    group: TEXT,
    acknowledgmentRequired: FLAG,
    duplicateDetection: FLAG,
    lease: FLAG,
    durable: FLAG,
    replicated: FLAG,
    job: rule('an epoch, an owner and a source', isJobMark)
  },
  routing: {
    pattern: oneOf('point-to-point', 'publish-subscribe', 'request-response', 'pipeline', 'gossip', 'consensus'),
    target: TEXT,
    instance: TEXT,
    peer: TEXT,
    topic: TEXT,
    pipeline: TEXT,
    correlation: TEXT,
    hops: COUNT,
    priority: oneOf(...CHARACTERISTICS.priority),
    key: TEXT
  },
  security: {
    agent: TEXT,
    key: TEXT,
    time: DURATION,
    nonce: TEXT,
    signed: FLAG,
    authenticated: FLAG,
    encrypted: FLAG,
    proof: rule('bytes', isUint8Array),
    certificate: rule('bytes', isUint8Array),
    delegation: TEXT
  },
  qos: {
    deadline: DURATION,
    latency: oneOf('realtime', 'interactive', 'batch'),
    size: oneOf('small', 'medium', 'large'),
    consistency: oneOf(...CHARACTERISTICS.consistency)
  }
}

const REQUIRED_MEMBERS: Readonly<Record<string, string>> = { trace: 'traceparent', guarantee: 'mode' }

const ATTRIBUTES: readonly string[] = [...Object.keys(SCALARS), 'data', ...Object.keys(STRUCTURES), 'extensions']

/**
 * Copies the defined attributes of a message, which may be getters, to a plain object. Throws `ERR_INVALID_MESSAGE` for
 * a non-object, or for a plain object with an unknown attribute.
 */
export function attributesOf(message: Message): Record<string, unknown> {
  if (typeof message !== 'object' || message === null) throw noMessage()
  if (isPlain(message)) refuseOthers(message)
  const attributes: Record<string, unknown> = {}
  for (const name of ATTRIBUTES) {
    const value = message[name as keyof Message]
    if (value !== undefined || name === 'data') attributes[name] = value
  }
  return attributes
}

/**
 * Validates a message and returns it. Its data is not checked.
 *
 * Throws `ERR_INVALID_MESSAGE` with `details.attribute`. The error message gives the path within that attribute.
 */
export function validateMessage(value: unknown): Message {
  if (!isPlain(value)) throw noMessage()
  for (const name of REQUIRED) if (value[name] === undefined) throw invalid(name, `${name} is missing`)
  refuseOthers(value)
  checkAttributes(value)
  return value as unknown as Message
}

function refuseOthers(value: object): void {
  for (const name of Object.keys(value)) {
    if (!ATTRIBUTES.includes(name))
      throw invalid(name, `${name} is not a message attribute; put custom attributes in extensions`)
  }
}

/**
 * Validates a partial set of attributes and ignores unknown ones. Throws `ERR_INVALID_MESSAGE` with
 * `details.attribute`.
 */
export function checkAttributes(attributes: Readonly<Record<string, unknown>>): void {
  for (const name in attributes) {
    const value = attributes[name]
    if (value === undefined) continue
    if (Object.hasOwn(SCALARS, name)) applyRule(SCALARS[name]!, value, name, name)
    else if (name === 'extensions') checkExtensions(value)
    else if (Object.hasOwn(STRUCTURES, name)) checkStructure(name, value)
  }
}

function applyRule(rule: Rule, value: unknown, path: string, attribute: string): void {
  if (!rule.check(value)) throw invalid(attribute, `${path} must be ${rule.must}`)
}

function checkStructure(name: string, value: unknown): void {
  if (!isPlain(value)) throw invalid(name, `${name} must be a plain object`)
  const rules = STRUCTURES[name]!
  const required = REQUIRED_MEMBERS[name]
  if (required !== undefined && value[required] === undefined) throw invalid(name, `${name}.${required} is missing`)
  for (const member of Object.keys(value)) {
    if (value[member] === undefined) continue
    if (Object.hasOwn(rules, member)) applyRule(rules[member]!, value[member], `${name}.${member}`, name)
    else if (name === 'trace') throw invalid(name, `${name}.${member} is not a trace field`)
  }
}

function checkExtensions(value: unknown): void {
  if (!isPlain(value)) throw invalid('extensions', 'extensions must be a plain object')
  for (const name of Object.keys(value)) {
    if (!isExtensionName(name))
      throw invalid('extensions', `the name of extensions.${name} may contain only a-z and 0-9`)
    if (RESERVED_NAMES.has(name)) throw invalid('extensions', `extensions.${name} uses a reserved name`)
    if (!isExtensionValue(value[name])) {
      throw invalid('extensions', `extensions.${name} must be text, a 32-bit integer or a boolean`)
    }
  }
}

function isExtensionValue(value: unknown): boolean {
  return (
    typeof value === 'string' ||
    typeof value === 'boolean' ||
    (typeof value === 'number' && Object.is(value | 0, value))
  )
}

function isJobMark(value: unknown): boolean {
  if (!isPlain(value)) return false
  const { epoch, owner, source, zone = '', role = '' } = value
  return isCount(epoch) && TEXT.check(owner) && TEXT.check(zone) && TEXT.check(role) && SCALARS['source']!.check(source)
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

function isPlain(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  return containerOf(value) === 'Object'
}

function noMessage(): MeshError {
  return invalid('specversion', 'a message must be an object')
}

export function invalid(attribute: string, problem: string): MeshError {
  return new MeshError('ERR_INVALID_MESSAGE', `invalid message: ${problem}`, { details: { attribute } })
}
