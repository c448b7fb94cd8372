// Usage: node evaluate.mjs FOLDER < requests.json
// Prints iam-simulate's decision for each request, as a JSON list. FOLDER has its node_modules.
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";

const require = createRequire(`${process.argv[2]}/`);
const { runSimulation } = require("@cloud-copilot/iam-simulate");

const { account, policies, requests } = await json(process.stdin);
// IAM policies apply to a KMS key only if its policy delegates to the account, as the default does.
const defaultKeyPolicy = {
  Version: "2012-10-17",
  Statement: [
    { Effect: "Allow", Principal: { AWS: `arn:aws:iam::${account}:root` }, Action: "kms:*", Resource: "*" },
  ],
};
const decisions = [];
for (const { role, action, resource, context } of requests) {
  const result = await runSimulation(
    {
      request: { principal: role, action, resource: { resource, accountId: account }, contextVariables: context },
      identityPolicies: policies[role].map((policy, index) => ({ name: `${index}`, policy })),
      resourcePolicy: action.startsWith("kms:") ? defaultKeyPolicy : undefined,
      serviceControlPolicies: [],
      resourceControlPolicies: [],
    },
    {},
  );
  decisions.push(result.overallResult ?? JSON.stringify(result.errors));
}
console.log(JSON.stringify(decisions));
