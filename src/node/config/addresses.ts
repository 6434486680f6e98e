/** Validation of the `listen`, `announce` and `bootstrap` options. */

import { isMultiaddr, multiaddr } from '@multiformats/multiaddr'
import * as v from 'valibot'
import { splitEntries, splitList } from '../../base/comma-list.ts'
import { expandHostPort } from '../../network/dialing/host-port.ts'
import type { Libp2pModules } from '../../network/modules.ts'
import { targetOf } from '../../network/websocket/address.ts'
import { listenable, parses } from './transports.ts'

const ADDRESS = 'must be a multiaddr or host:port, such as /ip4/127.0.0.1/tcp/4001 or 127.0.0.1:4001'
const WEBSOCKET = 'must be a URL such as wss://mesh.example.com/phoenix, without credentials, a query or a fragment'
const LISTEN = 'must be a TCP or QUIC address, such as 0.0.0.0:4001 or /ip4/0.0.0.0/udp/4001/quic-v1, or a ws:// URL'
const LISTEN_TLS = 'cannot use TLS: listen on ws:// behind a reverse proxy, and put the wss:// address in announce'
const LIST = 'must be a list of multiaddrs or host:port addresses'
const BOOTSTRAP = 'must be host:port, a list of multiaddrs or the path of a file of them'

/** Accepts `host:port`, a WebSocket URL, or a multiaddr as a string or object, and returns a multiaddr string. */
const address = v.pipe(
  v.custom<string | { toString(): string }>((input) => typeof input === 'string' || isMultiaddr(input), ADDRESS),
  v.transform((given) => expandHostPort(String(given))),
  v.check(parses, ({ input }) => (/^(ws|http)s?:\//i.test(input) ? WEBSOCKET : ADDRESS))
)

/** A list in which each string may hold several items, separated by commas. */
function commaList(item: v.GenericSchema<unknown, string>, message: string): v.GenericSchema<unknown, string[]> {
  return v.pipe(
    v.array(v.unknown(), message),
    v.transform((given) => splitEntries(given)),
    v.array(item, message)
  )
}

export const listen = commaList(address, LIST)

interface ListenOptions {
  listen?: string[] | undefined
  libp2p?: Libp2pModules | undefined
}

/** Requires TCP, QUIC or WebSocket listen addresses, unless the application has added a transport. */
export function supportedListen<Options extends ListenOptions>(): v.RawCheckAction<Options> {
  return v.rawCheck<Options>(({ dataset, addIssue }) => {
    if (!dataset.typed || dataset.value.libp2p?.transports?.length) return
    const { listen = [] } = dataset.value
    for (const [index, value] of listen.entries()) {
      if (!parses(value) || listenable(value) !== undefined) continue
      addIssue({
        input: value,
        message: targetOf(multiaddr(value)) === undefined ? LISTEN : LISTEN_TLS,
        path: [
          { type: 'object', origin: 'value', input: { listen }, key: 'listen', value: listen },
          { type: 'array', origin: 'value', input: listen, key: index, value }
        ]
      })
    }
  })
}

export const announce = commaList(
  v.pipe(
    address,
    v.check((text) => !parses(text) || isDialable(text), 'must have a specific host and port, and no peer ID')
  ),
  LIST
)

/** Mistyped addresses that must not be taken for a file path: a multiaddr, a URL, host:port and a bare IP address. */
const ADDRESS_LIKE = [
  /^\/(ip4|ip6|dns|dns4|dns6|dnsaddr)\//,
  /^\w{2,}:\/\//,
  /^[^/\\]*:\d*\s*(\/p2p\/.*)?$/,
  /^\d+(\.\d+){3}$/
]

const addressesInText = v.pipe(
  v.string(),
  v.transform((text): unknown => [text]),
  commaList(address, BOOTSTRAP)
)

/** A single string is a list if it starts with an address, and otherwise the path of an address file. */
export const bootstrap = v.lazy((given) => {
  if (typeof given !== 'string') return commaList(address, BOOTSTRAP)
  const [first = '', ...rest] = splitList(given)
  // A mistyped first address, such as a name without a port, must not turn the list into a path.
  const isList = isAddressLike(first) || (!/[/\\]/.test(first) && rest.some(isAddressLike))
  if (first !== given && isList) return addressesInText
  if (isAddressLike(given))
    return v.pipe(
      address,
      v.transform((one) => [one])
    )
  return v.pipe(
    v.string(BOOTSTRAP),
    v.minLength(1, BOOTSTRAP),
    v.transform((file) => ({ file }))
  )
})

function isAddressLike(text: string): boolean {
  return parses(text) || ADDRESS_LIKE.some((pattern) => pattern.test(text))
}

function isDialable(text: string): boolean {
  const [host, port, ...rest] = multiaddr(text).getComponents()
  const wildcard = host?.value === '0.0.0.0' || host?.value === '::'
  return !wildcard && Number(port?.value) > 0 && !rest.some(({ name }) => name.startsWith('p2p'))
}
