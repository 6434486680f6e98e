/** Entry point of a forked process that runs a gateway. */
import { createNode } from '../../../../src/index.ts'
import { saveProfile, startProfile } from '../../harness/profile.ts'
import { serveCalls } from '../../harness/serve-calls.ts'

export interface GatewayCalls {
  /** Resolves with the listener's URL. */
  start(bootstrap: string[]): Promise<string>
  startProfile(name: string): Promise<void>
  saveProfile(): Promise<void>
}

serveCalls<GatewayCalls>({
  async start(bootstrap) {
    const node = await createNode({
      listen: ['/ip4/127.0.0.1/tcp/0'],
      logLevel: 'error',
      bootstrap,
      transports: { http2: { listen: '127.0.0.1:0' } }
    })
    await node.ready({ peers: bootstrap.length, timeout: 30_000 })
    return node.endpoints[0]!
  },

  startProfile,
  saveProfile
})
