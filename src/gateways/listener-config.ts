import * as v from 'valibot'

/** Schemas for the listen addresses and bearer tokens of gateways. */

/** Schema that parses `host:port`. */
export function hostAndPort(example: string) {
  const rule = `must be host:port, such as ${example}`
  return v.pipe(
    v.string(rule),
    v.regex(/^(?:\[[0-9a-f:.]+\]|[^\s:[\]]+):\d{1,5}$/i, rule),
    v.transform((text) => {
      const colon = text.lastIndexOf(':')
      return { host: text.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(text.slice(colon + 1)) }
    }),
    v.check(({ port }) => port < 65_536, rule)
  )
}

export const TOKEN = 'must be a string of 16 to 4096 printable characters'

export const token = v.pipe(v.string(TOKEN), v.regex(/^[\x21-\x7e]{16,4096}$/, TOKEN))

export function isToken(text: string): boolean {
  return v.is(token, text)
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127(?:\.\d{1,3}){3}$/.test(host)
}
