/** Fuzz targets for HTTP, CloudEvents and Erlang distribution. */

import { AtomCache } from '../../../protocols/distributed-erlang/atom-cache.ts'
import * as epmd from '../../../protocols/distributed-erlang/epmd.ts'
import { FrameSplitter } from '../../../protocols/distributed-erlang/frame-splitter.ts'
import { decodeHandshake, encodeHandshake } from '../../../protocols/distributed-erlang/handshake.ts'
import { readMail } from '../../../protocols/distributed-erlang/mail.ts'
import type { HandshakeMessage } from '../../../protocols/distributed-erlang/messages.ts'
import { readSignal } from '../../../protocols/distributed-erlang/signal-reader.ts'
import { encodeTerm } from '../../../protocols/envelope/erlang-term/codec.ts'
import { TermInput } from '../../../protocols/envelope/erlang-term/input.ts'
import { Atom, Pid, Reference, type Term, Tuple } from '../../../protocols/envelope/erlang-term/terms.ts'
import { decodeDetails, fromAnswerShape } from '../../../protocols/error-details.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { gridValidationResponse } from '../../../protocols/http2/event-grid.ts'
import { fromHttp, type Headers } from '../../../protocols/http2/events.ts'
import { encodeTicket, parseFailure, parsePostponement, parseTicket } from '../../../protocols/http2/jobs.ts'
import { notificationDataOf, notificationIdOf } from '../../../protocols/http2/notifications.ts'
import { formatProgress, parseProgress } from '../../../protocols/http2/offsets.ts'
import { readerFor, writerFor } from '../../../protocols/http2/parts.ts'
import { fromPlain } from '../../../protocols/http2/plain.ts'
import { errorOf } from '../../../protocols/http2/problem.ts'
import { PARAMETERS, parseQuery, parseTime } from '../../../protocols/http2/query.ts'
import { fromSegment, parseJobEventId, parseSchedule } from '../../../protocols/http2/replicated-jobs.ts'
import { restoreRequest } from '../../../src/gateways/a2a/conventions.ts'
import { parsePrefix } from '../../../src/gateways/http2/public-url.ts'
import { matchPath } from '../../../src/gateways/http2/routes/table.ts'
import { unqualify } from '../../../src/gateways/mcp/catalog/resource-owners.ts'
import { repairTool } from '../../../src/gateways/mcp/host/list-repair.ts'
import {
  decodePart,
  decodeRequest as decodeRelayRequest,
  encodeFrame as encodeRelayFrame,
  formatHandle,
  parseHandle
} from '../../../src/gateways/mcp/relay/frames.ts'
import { capabilitiesIn } from '../../../src/gateways/mcp/serve/http-sessions.ts'
import { parseTaskMessage } from '../../../src/gateways/mcp/tasks/host.ts'
import { responseGuard } from '../../../src/gateways/mcp/transports/bounded-input.ts'
import { messageIn } from '../../../src/gateways/mcp/transports/exact-messages.ts'
import { parseJobOptions } from '../../../src/jobs/filter-text.ts'
import { type Target, target } from './target.ts'

const text = (input: Uint8Array): string => Buffer.from(input).toString('utf8')

const RELAY_LIMIT = { decodedBytes: 2 ** 20 }
const HANDLE = formatHandle({ agent: 'a', type: 't', peer: 'p', id: 'i' })

const refuseAll = responseGuard({ decodedBytes: 0 }, () => {})

/** The replacement must be valid JSON, whatever it takes from the input. */
function replacementOf(input: Uint8Array): unknown {
  const replacement = refuseAll(input)
  return replacement === input ? undefined : JSON.parse(text(replacement))
}

/** A prefix must not change the host, add a query or leave its own path. */
function checkedPrefix(input: Uint8Array): string {
  const prefix = parsePrefix(text(input))
  const { host, pathname } = new URL(`${prefix}/a`, 'http://mesh.test')
  if (host !== 'mesh.test' || pathname !== `${prefix}/a`) throw new Error(`The prefix "${prefix}" is not a plain path.`)
  return prefix
}

/** Parses header lines, an empty line and a body. */
function readRequest(input: Uint8Array): { headers: Headers; body: Uint8Array } {
  const end = Buffer.from(input).indexOf('\n\n')
  const lines = Buffer.from(input.subarray(0, end < 0 ? input.length : end))
    .toString('latin1')
    .split('\n')
  const headers = Object.fromEntries(lines.map((line) => [line.split(':', 1)[0]!, line.slice(line.indexOf(':') + 1)]))
  return { headers, body: end < 0 ? new Uint8Array(0) : input.subarray(end + 2) }
}

function request(headers: Record<string, string>, body: string): Uint8Array {
  const lines = Object.entries(headers).map(([name, value]) => `${name}:${value}`)
  return Buffer.from(`${lines.join('\n')}\n\n${body}`)
}

const event = { specversion: '1.0', id: '1', source: '/a', type: 't', time: '2024-02-29T23:59:59Z', data: { a: [1] } }
const binary = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/a', 'ce-type': 't' }
const json = 'application/json'
const form = 'application/x-www-form-urlencoded'

/** `isRead` is true if values round-trip. Lines do not: they are read literally but written with tagged forms. */
function partsOf(medium: string, isRead: boolean): Target {
  const writer = writerFor(medium, 1)
  const write = (values: unknown[]) => Buffer.concat(values.flatMap((value) => writer.write(value)))
  return target({
    name: `HTTP parts as ${medium}`,
    read(input) {
      const reader = readerFor(medium, 1 << 16)
      return [...reader.push(input), ...reader.end()]
    },
    write: isRead ? write : undefined,
    inputs: [write([1, 'a\nb', { a: [1, null] }])],
    codes: ['ERR_MALFORMED', 'ERR_PROTOCOL', 'ERR_MESSAGE_TOO_LARGE', 'ERR_HTTP']
  })
}

const pid = new Pid('a@b', 1, 0, 1)
const reference = new Reference('a@b', 1, [1, 2, 3])
const genCall = new Tuple([new Atom('$gen_call'), new Tuple([pid, reference]), new Tuple([new Atom('add'), 5])])

function signal(elements: Term[], message?: Term): Uint8Array {
  return Buffer.concat([
    encodeTerm(new Tuple(elements)),
    message === undefined ? new Uint8Array(0) : encodeTerm(message)
  ])
}

const identity = { node: 'phoenix@127.0.0.1', flags: 0xd07df7fbdn, creation: 7 }
const digest = Buffer.alloc(16, 7)

function handshake(challenged: boolean, values: readonly HandshakeMessage[]): Target {
  return target({
    name: `Erlang handshake, ${challenged ? 'called' : 'calling'}`,
    read: (input) => decodeHandshake(Buffer.from(input), challenged),
    write: (message) => encodeHandshake(message, 2).subarray(2),
    values
  })
}

export const gateways: readonly Target[] = [
  target({
    name: 'A2A request description',
    read: (input) => restoreRequest(['a', { b: 1 }], text(input)),
    inputs: [Buffer.from('{"message":{"messageId":"1","parts":[{"kind":"text"},{"kind":"data","metadata":{"a":1}}]}}')],
    codes: ['ERR_INVALID_MESSAGE']
  }),
  target({
    name: 'error details',
    read: (input) => {
      const shape = { name: 'Error', code: 'E', message: '', retryable: false, detailsJson: text(input) }
      return [decodeDetails(text(input)), fromAnswerShape(shape).details]
    },
    inputs: [Buffer.from('{"data":{"at":{"$date":"2026-01-01T00:00:00.000Z"}}}')]
  }),
  target({
    name: 'MCP response above the limit',
    read: replacementOf,
    inputs: ['{"id":7,"result":{}}', '{"result":{"id":1},"id":"a"}', '{"method":"x"}'].map((json) => Buffer.from(json))
  }),
  target({
    name: 'MCP line with a tool',
    read(input) {
      const message = messageIn(text(input))
      if (message === undefined) throw new MeshError('ERR_MALFORMED', 'The line is not a message.')
      return 'result' in message ? repairTool(message.result) : message
    },
    inputs: ['{"name":"a","title":null,"icons":[{}],"inputSchema":{"properties":{"b":true}}}', 'null'].map((result) =>
      Buffer.from(`{"jsonrpc":"2.0","id":1,"result":${result}}`)
    )
  }),
  target({
    name: 'MCP relay request',
    read: (input) => decodeRelayRequest(input, RELAY_LIMIT),
    inputs: [
      encodeRelayFrame({
        op: 'call',
        params: { arguments: { n: 2n ** 60n } },
        client: { modern: true, capabilities: {} }
      }),
      encodeRelayFrame({ op: 'answer', handle: HANDLE, outcome: { error: { code: -1, message: '\ud83d' } } })
    ]
  }),
  target({
    name: 'MCP relay part',
    read: (input) => decodePart(input, RELAY_LIMIT),
    inputs: [{ result: { content: [] } }, { question: { id: HANDLE, method: 'roots/list' } }].map(encodeRelayFrame)
  }),
  target({
    name: 'MCP handle and session id',
    read: (input) => [parseHandle(text(input)), capabilitiesIn(text(input)), unqualify('a', text(input))],
    inputs: [HANDLE, 'ui://phoenix-mesh/a/ui://page', `id.${Buffer.from('{"roots":{}}').toString('base64url')}`].map(
      (each) => Buffer.from(each)
    )
  }),
  target({
    name: 'MCP task message',
    read: (input) => parseTaskMessage({ type: 'tool', data: text(input) }),
    inputs: [
      '{"params":{"arguments":{"n":9007199254740993}},"capabilities":{},"ttl":1000}',
      '{"run":"a","answers":{"name":{"result":{"action":"accept"}}}}'
    ].map((json) => Buffer.from(json)),
    codes: ['ERR_VALIDATION']
  }),
  target({
    name: 'HTTP forwarded prefix',
    read: checkedPrefix,
    write: (prefix) => Buffer.from(prefix),
    inputs: ['/mesh/', '/a, /b%20c', '/a/%2e./b', '//other.test'].map((header) => Buffer.from(header))
  }),
  target({
    name: 'HTTP events',
    read(input) {
      const { headers, body } = readRequest(input)
      return fromHttp(headers, body, 1_700_000_000_000)
    },
    inputs: [
      request({ ...binary, 'content-type': json }, '{"a":1}'),
      request({ ...binary, 'ce-subject': 'caf%C3%A9', 'content-type': 'text/plain' }, 'text'),
      request({ ...binary, 'content-type': json, 'ce-phoenixdata': 'tagged' }, '{"$date":"1970-01-01T00:00:00.007Z"}'),
      request({ ...binary, 'ce-dataschema': '#1', 'content-type': 'text/xml; charset=utf-16le;' }, 'a\0'),
      request({ 'content-type': Media.event }, JSON.stringify(event)),
      request({ 'content-type': 'application/cloudevents-batch+json' }, JSON.stringify([event]))
    ],
    codes: ['ERR_MALFORMED', 'ERR_INVALID_MESSAGE', 'ERR_UNSUPPORTED', 'ERR_LIMIT', 'ERR_MESSAGE_TOO_LARGE']
  }),
  target({
    name: 'HTTP plain calls',
    read(input) {
      const { headers, body } = readRequest(input)
      return fromPlain(headers, body)
    },
    inputs: [
      request({ 'content-type': `${form}; charset=utf_8` }, ' {"a":1}'),
      request({ 'content-type': 'text/plain; charset=shift_jis; a=b/c' }, 'text')
    ]
  }),
  partsOf(Media.parts, true),
  partsOf(Media.lines, false),
  target({
    name: 'HTTP problem',
    read: (input) => errorOf(500, input) instanceof MeshError,
    inputs: [Buffer.from('{"code":"ERR_LIMIT","detail":"too much","title":"LimitError","retryable":true}')]
  }),
  target({
    name: 'HTTP event id',
    read: (input) => parseProgress(text(input)),
    write: (progress) => Buffer.from(formatProgress(progress)),
    values: [
      { since: 1_700, places: [{ publisher: 'peer', epoch: 3, sequence: 9 }] },
      { since: 1, places: [], replicated: { epoch: 2, sequence: 3 } }
    ]
  }),
  target({
    name: 'HTTP path',
    read: (input) => matchPath(text(input))?.names,
    inputs: [
      '/agents/a%20b/requests',
      '/jobs/a/commands',
      '/replicated/jobs/a%2Fb/@../result',
      '/replicated/jobs/a/b/notify/approve',
      '/replicated/limits'
    ].map((path) => Buffer.from(path))
  }),
  target({ name: 'HTTP path segment', read: (input) => fromSegment(text(input)), inputs: [Buffer.from('a%2Fb')] }),
  target({
    name: 'HTTP query',
    read: (input) => parseQuery(text(input), PARAMETERS.requests),
    inputs: [Buffer.from('/a?type=a%20b&timeout=5&idempotent=true')],
    codes: ['ERR_USAGE']
  }),
  target({
    name: 'HTTP job failure',
    read: parseFailure,
    inputs: [Buffer.from('{"message":"a","retry":false,"transient":true,"delay":5,"step":"ask"}')]
  }),
  target({
    name: 'HTTP job notification',
    read(input) {
      const { headers, body } = readRequest(input)
      return [notificationIdOf(String(headers['path']), headers), notificationDataOf(headers, body)]
    },
    inputs: [
      request({ path: '/?id=a%20b&other=1', 'content-type': json }, '{"a":1}'),
      request({ 'idempotency-key': '"caf%C3%A9"', 'content-type': form }, 'a=1&a=2&b=c+%C3%A9'),
      request({ 'webhook-id': 'a', 'content-type': form }, 'yes')
    ],
    codes: ['ERR_MALFORMED', 'ERR_USAGE']
  }),
  target({ name: 'HTTP job postponement', read: parsePostponement, inputs: [Buffer.from('{"delay":5}')] }),
  target({
    name: 'HTTP job id',
    read: (input) => parseTicket(Buffer.from(input).toString('base64url')),
    inputs: [
      Buffer.from(
        encodeTicket({ peer: 'p', nonce: 'n', agent: 'a', types: ['t'], job: 'j', commands: true }),
        'base64url'
      )
    ]
  }),
  target({
    name: 'HTTP job time',
    read: (input) => parseTime(text(input)),
    inputs: [Buffer.from('2030-01-31T09:00:00.5+01:00')],
    codes: ['ERR_USAGE']
  }),
  target({
    name: 'job filter',
    read: (input) => parseJobOptions(Object.fromEntries(new URLSearchParams(text(input))), 2 ** 40),
    inputs: [Buffer.from('state=failed&parentAgent=a&parentId=b&since=1h30m&until=2030-01-31&tenant=c&waitingFor=*')],
    codes: ['ERR_USAGE']
  }),
  target({
    name: 'HTTP job event id',
    read: (input) => parseJobEventId(text(input)),
    inputs: [Buffer.from('12.final')]
  }),
  target({
    name: 'HTTP schedule',
    read: parseSchedule,
    inputs: [
      Buffer.from(
        '{"cron":"0 2 * * *","agent":"a","data":{"b":1},"ttl":5,"retryFor":5,"tenant":"c","budget":{"usd":1}}'
      )
    ]
  }),
  target({
    name: 'Event Grid validation',
    read: gridValidationResponse,
    inputs: [Buffer.from('[{"data":{"validationCode":"a"}}]')]
  }),
  handshake(false, [
    { kind: 'name', ...identity },
    { kind: 'status', status: 'ok' },
    { kind: 'reply', challenge: 7, digest }
  ]),
  handshake(true, [
    { kind: 'challenge', challenge: 9, ...identity },
    { kind: 'acknowledgement', digest }
  ]),
  target({
    name: 'Erlang signals',
    read(input) {
      const found: unknown[] = []
      new FrameSplitter(4, 1 << 16).push(Buffer.from(input), (bytes, from, to) => {
        const terms = new TermInput()
        terms.open(bytes, from, to)
        const signal = readSignal(terms, false)
        found.push(signal.kind === 'send' ? { ...signal, mail: readMail(terms, 'a@b') } : signal)
      })
      return found
    },
    inputs: [
      signal([6, pid, new Atom(''), new Atom('planner')], genCall),
      signal([22, pid, pid], new Tuple([reference, 5])),
      signal([19, pid, new Atom('planner'), reference]),
      signal([28, pid, pid, reference], new Atom('gone')),
      signal([35, 7, pid, pid])
    ].map((body) => Buffer.concat([Buffer.from([0, 0, body.length >> 8, body.length]), body]))
  }),
  target({
    name: 'Erlang atoms',
    read: (input) => new AtomCache().read(new TermInput(input)),
    inputs: [Uint8Array.of(2, 0x88, 0, 10, 1, 97, 5, 1, 98), Uint8Array.of(1, 0x18, 7, 0, 2, 0xc3, 0xa9)]
  }),
  target({
    name: 'Erlang port mapper',
    read(input) {
      const reply = Buffer.from(input.subarray(1))
      return [epmd.decodeAlive, epmd.decodePort, epmd.decodeNames][(input[0] ?? 0) % 3]!(reply)
    },
    inputs: [
      Buffer.from('00760000000007', 'hex'),
      Buffer.from('017700a1b24d00000600060004', 'hex'),
      Buffer.from('\x02\0\0\x11\x11name shop at port 4000\n')
    ],
    codes: ['ERR_PROTOCOL', 'ERR_LISTEN']
  })
]
