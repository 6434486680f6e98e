/** Runs a node for the Python tests. It prints its addresses, drains on SIGTERM, and exits when its input closes. */

import { createNode } from '../../src/index.ts'

const node = await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], ...JSON.parse(process.argv[2]!) })
process.stdin.on('end', () => process.exit(0)).resume()
process.on('SIGTERM', () => void node.stop({ timeout: 10_000 }).finally(() => process.exit(0)))
if (process.argv[3] !== undefined) await (await import(process.argv[3])).default(node)
console.log(JSON.stringify({ url: node.endpoints[0], addresses: node.multiaddrs.map(String) }))
