/** TLS settings, media types and limits of the HTTP/2 gateway. */

/** ALPN ids in order of preference. Both mean HTTP/2; the first identifies a Phoenix node. */
export const PROTOCOLS = ['phoenix-agent/1.0', 'h2'] as const

/** Cipher suites in the server's order of preference: TLS 1.3, then TLS 1.2. */
export const CIPHER_SUITES = [
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'TLS_AES_128_GCM_SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305'
] as const

export const Media = {
  event: 'application/cloudevents+json',
  batch: 'application/cloudevents-batch+json',
  json: 'application/json',
  bytes: 'application/octet-stream',
  /** RFC 9457 problem details, used for all errors. */
  problem: 'application/problem+json',
  /** Server-sent events. */
  events: 'text/event-stream',
  /** One JSON value per line. */
  lines: 'application/x-ndjson',
  /** A stream of arbitrary message values. See `parts.ts`. */
  parts: 'application/vnd.phoenix.parts'
} as const

/** HTTP/2 settings announced by the server (RFC 9113 §6.5.2). */
export const MAX_FRAME_BYTES = 16_384
export const MAX_STREAMS = 100

export const MAX_BATCH_EVENTS = 1_000
/** Limit on request headers in bytes, and on JSON event attributes in characters. Matches Node.js for HTTP/1. */
export const MAX_HEADER_BYTES = 16_384
/** Maximum publisher offsets in a server-sent event id. They take about 5 KB, which fits a header. */
export const MAX_OFFSETS = 64

/** Sent with every outgoing request. */
export const USER_AGENT = 'Phoenix-Agent/1.0'

/** Headers in addition to those of CloudEvents and W3C Trace Context. */
export const Header = {
  /** For logs and proxies only. The event's attributes are authoritative. */
  id: 'x-phoenix-message-id',
  type: 'x-phoenix-message-type'
} as const
