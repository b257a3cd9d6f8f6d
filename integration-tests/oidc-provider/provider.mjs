// An OpenID provider for tests, which issues access tokens with the client credentials grant.
//
// Usage: node provider.mjs FOLDER PORT KEY_ID…
//
// It publishes the keys with the given IDs, and signs with the first. Keys are created on first use, and kept in FOLDER.
// FOLDER must have the TLS certificate in server.pem and server.key.

import { generateKeyPairSync } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';

import Provider from 'oidc-provider';

const [folder, port, ...keyIds] = process.argv.slice(2);

/** The additional claims in the tokens of each client. */
const CLAIMS = {
  operator: { realm_access: { roles: ['operators'] } },
  seller: { groups: ['sellers'], seller_id: 'seller1' },
  service: {},
};

function loadKey(kid) {
  const path = `${folder}/${kid}.json`;
  if (!existsSync(path)) {
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    writeFileSync(path, JSON.stringify({ ...privateKey.export({ format: 'jwk' }), kid }));
  }
  return JSON.parse(readFileSync(path, 'utf8'));
}

const provider = new Provider(`https://127.0.0.1:${port}`, {
  jwks: { keys: keyIds.map(loadKey) },
  clients: Object.keys(CLAIMS).map((name) => ({
    client_id: name,
    client_secret: 'secret',
    grant_types: ['client_credentials'],
    response_types: [],
  })),
  extraTokenClaims: (_, token) => CLAIMS[token.clientId],
  ttl: { ClientCredentials: 3600 },
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => 'urn:omma',
      getResourceServerInfo: () => ({ scope: 'search billing', accessTokenFormat: 'jwt' }),
    },
  },
});

const tls = { cert: readFileSync(`${folder}/server.pem`), key: readFileSync(`${folder}/server.key`) };
createServer(tls, provider.callback()).listen(Number(port), '127.0.0.1');
