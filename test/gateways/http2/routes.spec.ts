import assert from 'node:assert/strict'
import { matchPath, ROUTES } from '../../../src/gateways/http2/routes/table.ts'

describe('the table of routes', () => {
  it('finds each route at its own path, with the names of its pattern', () => {
    for (const route of ROUTES) {
      const names = Array.from(route.path.matchAll(/\{(\w+)\}/g), ([, name]) => [name, name])
      const match = matchPath(`${route.path.replace(/[{}]/g, '')}?a=/b`)
      assert.equal(match?.routes.get(route.method), route, route.path)
      assert.deepEqual(match.names, Object.fromEntries(names))
    }
  })

  it('serves only the health check without credentials', () => {
    assert.deepEqual(
      ROUTES.flatMap(({ need, path }) => (need === 'public' ? path : [])),
      ['/healthz']
    )
  })

  it('decodes the names in a path', () => {
    assert.deepEqual(matchPath('/agents/a%2Fb%20%C3%BC/requests/x%2Fy')?.names, { name: 'a/b ü', type: 'x/y' })
    assert.deepEqual(matchPath('/topics/orders.%3E')?.names, { topic: 'orders.>' })
    assert.deepEqual(matchPath('/replicated/jobs/@./@..')?.names, { agent: '.', id: '..' })
  })

  it('has no other paths', () => {
    for (const path of [
      '',
      '/',
      '/agents/',
      '/agents/a',
      '/agents//messages',
      '/agents/a/state',
      '/agents/a/jobs/type',
      '/agents/%zz/messages',
      '/topics/',
      '/topics/a/b',
      `/topics/${Buffer.from('é').toString('latin1')}`,
      '*',
      'agents/a/messages'
    ]) {
      assert.equal(matchPath(path), undefined, path)
    }
  })
})
