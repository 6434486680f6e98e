/** Chooses the proxy of a dial from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. */

import { BlockList, isIP } from 'node:net'
import { unescape as percentDecode } from 'node:querystring'
import { type Endpoint, endpointOf } from './address.ts'

/** In order of precedence. Lower case comes first, as in curl and Node.js. */
const SECURE_VARIABLES = ['https_proxy', 'HTTPS_PROXY']
const PLAIN_VARIABLES = ['http_proxy', 'HTTP_PROXY', ...SECURE_VARIABLES]
const LOOPBACK = 'localhost,127.0.0.0/8,::1'
/** The credentials end at the last `@`. The URL parser would take a password with `/` or `#` for part of the host. */
const PROXY_URL = /^(?:(?<scheme>\w+):\/\/)?(?:(?<credentials>.*)@)?(?<authority>[^@]*)$/s
const WITH_PORT = /^(?:\[(?<ip6>.*)\]|(?<name>[^:]*))(?::(?<port>\d+))?$/

export interface HttpProxy extends Endpoint {
  /** The environment variable that names this proxy. */
  readonly variable: string
  /** The value of the Proxy-Authorization header, which is a secret. */
  readonly authorization: string | undefined
}

/** Undefined for a direct connection. Throws if the variable that applies is invalid, without repeating its value. */
export function proxyFor(target: Endpoint, env: NodeJS.ProcessEnv): HttpProxy | undefined {
  const variable = (target.secure ? SECURE_VARIABLES : PLAIN_VARIABLES).find((name) => env[name]?.trim())
  if (variable === undefined || isListed(target, env.no_proxy || env.NO_PROXY || '')) return undefined
  const proxy = parseProxy(variable, env[variable]!.trim())
  // A proxy on another machine cannot reach this machine's loopback addresses.
  if (isListed(target, LOOPBACK) && !(proxy && isListed(proxy, LOOPBACK))) return undefined
  if (proxy !== undefined) return proxy
  throw new Error(`${variable} must name an HTTP or HTTPS proxy, such as http://proxy.example.com:3128`)
}

function parseProxy(variable: string, text: string): HttpProxy | undefined {
  const { scheme = 'http', credentials, authority } = PROXY_URL.exec(text)!.groups!
  const url = URL.parse(`${scheme}://${authority}`)
  if (url === null || !/^https?:$/.test(url.protocol)) return undefined
  const pair = credentials && percentDecode(credentials.includes(':') ? credentials : `${credentials}:`)
  const authorization = pair ? `Basic ${Buffer.from(pair).toString('base64')}` : undefined
  return { ...endpointOf(url), variable, authorization }
}

/** A name in the list also matches its subdomains. Names are not resolved, and invalid entries match nothing. */
function isListed(target: Endpoint, list: string): boolean {
  const host = target.host.toLowerCase().replace(/\.$/, '')
  return (list.toLowerCase().match(/[^\s,;]+/g) ?? []).some((entry) => {
    const { ip6, name = ip6 ?? entry, port = target.port } = WITH_PORT.exec(entry)?.groups ?? {}
    if (Number(port) !== target.port) return false
    if (name === '*') return true
    return isIP(host) > 0 ? isInSubnet(host, name) : `.${host}`.endsWith(`.${name.replace(/^\*?\.|\.$/g, '')}`)
  })
}

function isInSubnet(ip: string, subnet: string): boolean {
  const [family, maxBits] = isIP(ip) === 6 ? (['ipv6', 128] as const) : (['ipv4', 32] as const)
  const [, base = '', bits = maxBits] = /^([\da-f:.]+)(?:\/(\d+))?$/.exec(subnet) ?? []
  if (isIP(base) !== isIP(ip) || Number(bits) > maxBits) return false
  const list = new BlockList()
  list.addSubnet(base, Number(bits), family)
  return list.check(ip, family)
}
