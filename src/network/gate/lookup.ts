import dns from 'node:dns'
import type { LookupFunction } from 'node:net'

/**
 * A `lookup` for `net.connect` that returns only permitted addresses. The socket connects to the addresses that were
 * checked, so a name cannot resolve differently between the check and the connection.
 */
export function filteredLookup(
  permits: (ip: string) => boolean,
  refusal: (host: string, ip: string) => Error
): LookupFunction {
  return (host, options, callback) => {
    dns.lookup(host, { ...options, all: true }, (error, resolved) => {
      if (error) return callback(error, [])
      const permitted = resolved.filter(({ address }) => permits(address))
      const [first] = permitted
      if (first === undefined) callback(refusal(host, resolved[0]?.address ?? host), [])
      else if (options.all === true) callback(null, permitted)
      else callback(null, first.address, first.family)
    })
  }
}
