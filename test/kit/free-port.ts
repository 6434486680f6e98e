import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'

/**
 * These lie below the default range of ephemeral ports. The system could give an ephemeral port to a node of a parallel
 * test, and a node with that port as its bootstrap address would then join the wrong mesh.
 */
const PORTS = { first: 12_000, count: 8_000 }
const ATTEMPTS = 100
let next = randomInt(PORTS.count)

/** A TCP port on the loopback address that was free a moment ago. */
export async function freePort(): Promise<number> {
  for (let attempt = 1; ; attempt++) {
    const port = PORTS.first + (next++ % PORTS.count)
    const server = createServer()
    try {
      await once(server.listen(port, '127.0.0.1'), 'listening')
      await once(server.close(), 'close')
      return port
    } catch (error) {
      if (attempt === ATTEMPTS) throw error
    }
  }
}
