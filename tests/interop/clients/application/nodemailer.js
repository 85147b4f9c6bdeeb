// Makes one call of nodemailer's SES transport. Standard input has the settings and the message as JSON,
// and standard output gets the result or the error. Without a message, the call is `verify`.
const { json } = require("node:stream/consumers");
const { SESv2Client, SendEmailCommand } = require("@aws-sdk/client-sesv2");
const nodemailer = require("nodemailer");

async function call({ endpoint, region, credentials, message }) {
  const sesClient = new SESv2Client({ endpoint, region, credentials });
  const transport = nodemailer.createTransport({ SES: { sesClient, SendEmailCommand } });
  try {
    return message ? { id: (await transport.sendMail(message)).response } : { verified: await transport.verify() };
  } catch (error) {
    return { error: error.name, text: error.message };
  } finally {
    sesClient.destroy();
  }
}

json(process.stdin)
  .then(call)
  .then((result) => console.log(JSON.stringify(result)));
