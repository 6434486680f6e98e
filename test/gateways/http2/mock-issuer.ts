import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { exportJWK, generateKeyPair, type JWK, SignJWT } from 'jose'

export const AUDIENCE = 'urn:test:mesh'

/** An OAuth authorization server on loopback that supports the client credentials grant. */
export class MockIssuer {
  url = ''
  isDown = false
  metadataPath = '/.well-known/oauth-authorization-server/tenant'
  /** Overrides members of the metadata. */
  metadata: object = {}
  keys: JWK[] = []
  readonly paths: string[] = []
  readonly grants: URLSearchParams[] = []
  #signer!: { key: Parameters<SignJWT['sign']>[0]; header: { alg: string; kid?: string } }
  readonly #server = createServer(async (request, response) => {
    this.paths.push(request.url!)
    const body = this.isDown ? undefined : await this.#answer(request)
    response.writeHead(this.isDown ? 500 : body ? 200 : 404, { 'content-type': 'application/json' })
    response.end(JSON.stringify(body ?? {}))
  })

  static async start(): Promise<MockIssuer> {
    const issuer = new MockIssuer()
    await once(issuer.#server.listen(0, '127.0.0.1'), 'listening')
    issuer.url = `http://127.0.0.1:${(issuer.#server.address() as AddressInfo).port}/tenant`
    await issuer.addKey('first')
    return issuer
  }

  /** Publishes a key and signs with it from now on. */
  async addKey(kid?: string, alg = 'ES256'): Promise<void> {
    const { publicKey, privateKey } = await generateKeyPair(alg)
    const id = kid === undefined ? {} : { kid }
    this.keys.push({ ...(await exportJWK(publicKey)), ...id })
    this.#signer = { key: privateKey, header: { alg, ...id } }
  }

  sign(claims: object = {}, typ?: string): Promise<string> {
    const payload = { iss: this.url, aud: AUDIENCE, sub: 'alice', exp: Date.now() / 1_000 + 7_200, ...claims }
    return new SignJWT(payload)
      .setProtectedHeader({ ...this.#signer.header, ...(typ && { typ }) })
      .sign(this.#signer.key)
  }

  async #answer(request: IncomingMessage): Promise<object | undefined> {
    if (request.url === '/tenant/keys') return { keys: this.keys }
    if (request.url === '/tenant/token') {
      const grant = new URLSearchParams(await text(request))
      this.grants.push(grant)
      return { token_type: 'Bearer', access_token: await this.sign({ scope: grant.get('scope') }) }
    }
    if (request.url !== this.metadataPath) return undefined
    return {
      issuer: this.url,
      jwks_uri: `${this.url}/keys`,
      authorization_endpoint: `${this.url}/authorize`,
      token_endpoint: `${this.url}/token`,
      response_types_supported: ['code'],
      grant_types_supported: ['client_credentials'],
      ...this.metadata
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    await once(this.#server.close(), 'close')
  }
}
