//! An HTTP server that responds 200 to every request.

use actix_web::{App, HttpResponse, HttpServer, web};
use clap::Args;

#[derive(Args)]
pub struct ReceiveArgs {
    /// Loopback port to listen on
    #[arg(long)]
    listen: u16,
}

pub fn receive(args: &ReceiveArgs) {
    let app = || App::new().default_service(web::to(async |_: web::Bytes| HttpResponse::Ok()));
    let server = HttpServer::new(app).workers(1).bind(("127.0.0.1", args.listen)).unwrap();
    actix_web::rt::System::new().block_on(server.run()).unwrap();
}
