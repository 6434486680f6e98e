import assert from 'node:assert/strict'
import { createHash, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { hasScope } from '../../../src/gateways/http2/oauth/claims.ts'
import { createNode } from '../../../src/index.ts'
import { authority, type Certificate, LOOPBACK } from '../../kit/certificates.ts'
import { plainNode } from '../../kit/plain-http.ts'
import { needs } from '../../kit/programs.ts'
import { Scope } from '../mcp/kit.ts'
import { AUDIENCE, MockIssuer } from './mock-issuer.ts'

type Token = [typ: string | undefined, claims: object]

const ENTRA = { tid: 't', uti: 'u', ver: '2.0' }
const LOGOUT = { events: { 'http://schemas.openid.net/event/backchannel-logout': {} } }
const ACCESS_TOKENS: Record<string, Token> = {
  'RFC 9068': ['application/AT+JWT', { client_id: 'app', nonce: 'n' }],
  'Entra ID, for a user': ['JWT', { ...ENTRA, azp: 'app', scp: 'use' }],
  'Entra ID, for an application': ['JWT', { ...ENTRA, appid: 'app', roles: ['use'] }],
  'Azure AD B2C': ['JWT', { azp: 'app', scp: 'use', nonce: 'n' }],
  'Keycloak, which once copied the nonce': ['JWT', { typ: 'Bearer', azp: 'app', nonce: 'n', sid: 's' }],
  Auth0: ['JWT', { aud: [AUDIENCE, 'https://issuer.test/userinfo'], azp: 'app', gty: 'client-credentials' }],
  Okta: [undefined, { cid: 'app', scp: ['use'], auth_time: 1 }],
  Cognito: [undefined, { aud: undefined, client_id: AUDIENCE, token_use: 'access', auth_time: 1 }],
  'custom claims': ['JWT', { events: ['concert'], typ: 'customer' }]
}
const OTHER_TOKENS: Record<string, Token> = {
  'an ID token with a nonce': ['JWT', { nonce: 'n', azp: 'app' }],
  'an ID token with a hash': [undefined, { at_hash: 'h', scope: 'openid' }],
  'a Keycloak ID token': ['JWT', { typ: 'ID' }],
  'a Keycloak refresh token': ['JWT', { typ: 'Refresh', scope: 'use' }],
  'a Cognito ID token': [undefined, { token_use: 'id' }],
  "another client's Cognito token": [undefined, { aud: undefined, client_id: 'other', token_use: 'access' }],
  "another resource's Cognito token": [undefined, { aud: 'other', client_id: AUDIENCE, token_use: 'access' }],
  'an Entra ID token': ['JWT', { ...ENTRA, roles: ['use'] }],
  'a logout token': ['logout+jwt', {}],
  'a logout token without a type': ['JWT', LOGOUT],
  'an authorization grant': ['oauth-id-jag+jwt', { scope: 'use' }],
  'a DPoP token': ['at+jwt', { cnf: { jkt: 'k' } }],
  'a token for a certificate': ['at+jwt', { cnf: { 'x5t#S256': 'c' } }]
}

describe('the claims of an OAuth token', () => {
  it('admit only access tokens, over HTTP, MCP and A2A', async () => {
    await using scope = new Scope()
    const issuer = scope.use(await MockIssuer.start())
    const exposed = { mcp: { expose: ['echo'] }, a2a: { expose: ['echo'] } }
    const { node, url } = scope.use(await plainNode({ oauth: { issuer: issuer.url, audience: AUDIENCE } }, exposed))
    await node.agent('echo', { handle: { say: () => 'hello' } })
    for (const [name, [typ, claims]] of Object.entries({ ...ACCESS_TOKENS, ...OTHER_TOKENS })) {
      const headers = { authorization: `Bearer ${await issuer.sign(claims, typ)}` }
      for (const path of ['/agents/echo/requests/say', '/mcp', '/a2a/echo']) {
        const response = await fetch(url + path, { method: 'POST', headers })
        assert.equal(response.status === 401, name in OTHER_TOKENS, `${name} at ${path}: ${await response.text()}`)
      }
    }
  })

  it('may be those of an ID token with idTokenClaims, but of no other kind', async () => {
    await using scope = new Scope()
    const issuer = scope.use(await MockIssuer.start())
    const { url } = scope.use(
      await plainNode({ oauth: { issuer: issuer.url, audience: AUDIENCE, idTokenClaims: true } })
    )
    for (const [name, [typ, claims]] of Object.entries(OTHER_TOKENS)) {
      const response = await fetch(`${url}/agents`, {
        headers: { authorization: `Bearer ${await issuer.sign(claims, typ)}` }
      })
      assert.equal(response.status, name.startsWith('an ID token') ? 200 : 401, `${name}: ${await response.text()}`)
    }
  })

  it("grant a short scope only for the scope's own resource", () => {
    const [own, other] = ['a', 'b'].map((digit) => `${digit.repeat(8)}-0000-0000-0000-000000000000`) as [string, string]
    const cases: [scope: string, accepted: string[], claims: object, granted: boolean][] = [
      ['api://mesh/use', ['api://mesh'], { aud: 'api://mesh', scp: 'read use' }, true],
      ['api://mesh/use', ['mesh'], { aud: 'mesh', scp: 'use' }, true],
      ['https://mesh.test/mcp/use', [own], { aud: own, scp: 'use' }, true],
      [`api://${own}/use`, [own, other], { aud: own, scp: 'use' }, true],
      ['api://mesh/.default', [own], { aud: own, roles: ['any'] }, true],
      ['api://mesh/.default', [own], { aud: own, scp: '' }, false],
      ['api://mesh/use', [own], { aud: own, roles: ['use'] }, false],
      ['api://mesh/use', [own], { aud: own, scp: 'api://other/use' }, false],
      ['use', [own], { aud: own, scp: 'api://other/use' }, false],
      ['tools/use', ['tools'], { aud: 'tools', scp: 'use' }, false],
      ['api://other/use', ['mesh'], { aud: 'mesh', scp: 'use' }, false],
      ['api://mesh/use', ['api://mesh', 'api://other'], { aud: 'api://other', scp: 'use' }, false],
      ['api://mesh/use', ['api://mesh'], { aud: ['api://mesh', 'api://other'], scp: 'use' }, false],
      [`api://${own}/use`, [own, other], { aud: other, scp: 'use' }, false],
      ['api://mesh/use', [other, own], { aud: other, scp: 'use' }, false]
    ]
    for (const [scope, accepted, claims, granted] of cases)
      assert.equal(hasScope({ ...claims }, scope, accepted), granted, JSON.stringify([scope, claims]))
  })
})

needs('openssl').describe('an OAuth token that is bound to a certificate', () => {
  it('is accepted only from the client that presents it', async () => {
    await using scope = new Scope()
    const issuer = scope.use(await MockIssuer.start())
    const { ca, issue } = await authority()
    const [server, holder, thief] = await Promise.all([issue(LOOPBACK), issue('DNS:holder'), issue('DNS:thief')])
    const oauth = { issuer: issuer.url, audience: AUDIENCE }
    const node = scope.use(await createNode({ transports: { http2: { listen: '127.0.0.1:0', ...server, ca, oauth } } }))
    const cnf = { 'x5t#S256': createHash('sha256').update(new X509Certificate(holder.cert).raw).digest('base64url') }
    const statusesOf = async (client: Partial<Certificate>, ...bindings: object[]): Promise<number[]> => {
      const session = scope.adopt(connect(node.endpoints[0]!, { ...client, ca }), (it) => it.destroy())
      const statuses: number[] = []
      for (const cnf of bindings) {
        const request = session.request({
          ':path': '/openapi.json',
          authorization: `Bearer ${await issuer.sign({ cnf })}`
        })
        statuses.push((await once(request.resume(), 'response'))[0][':status'])
      }
      return statuses
    }
    assert.deepEqual(await statusesOf(holder, cnf, cnf, { ...cnf, jkt: 'k' }), [200, 200, 401])
    assert.deepEqual([await statusesOf(thief, cnf), await statusesOf({}, cnf)], [[401], [401]])
  })
})
